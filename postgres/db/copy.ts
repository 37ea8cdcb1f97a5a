import pg from "pg";

/** pg's connection with its COPY methods, which the type declarations omit. */
interface CopyConnection extends pg.Connection {
  sendCopyFromChunk(chunk: Uint8Array): void;
  endCopyFrom(): void;
}

/**
 * Sends the statement and its data in one write, without waiting for PostgreSQL to ask for the data. If the statement fails
 * first, PostgreSQL drops the data (PostgreSQL manual, Message Flow, COPY Operations).
 */
class CopyQuery extends pg.Query {
  constructor(text: string, chunk: Uint8Array, callback: (error: Error | null | undefined) => void) {
    super(text, callback);
    this.submit = (connection) => {
      const copying = connection as CopyConnection;
      copying.stream.cork();
      copying.query(text);
      copying.sendCopyFromChunk(chunk);
      copying.endCopyFrom();
      copying.stream.uncork();
    };
  }

  /** pg's own Query fails every COPY … FROM STDIN here. */
  handleCopyInResponse(): void {}
}

/** Runs a `COPY … FROM STDIN`. `data` is the whole input, in the format that the statement names. */
export function copyInto(client: pg.ClientBase, text: string, data: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    client.query(new CopyQuery(text, data, (error) => (error ? reject(error) : resolve())));
  });
}
