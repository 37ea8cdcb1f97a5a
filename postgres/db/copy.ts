import pg from "pg";

/** The COPY methods of pg's connection, which its type declarations omit. */
interface CopyConnection {
  sendCopyFromChunk(chunk: Uint8Array): void;
  endCopyFrom(): void;
}

/** A query that sends data when PostgreSQL asks for it. pg's own Query fails every COPY … FROM STDIN. */
class CopyQuery extends pg.Query {
  readonly #chunk: Uint8Array;

  constructor(text: string, chunk: Uint8Array, callback: (error: Error | null | undefined) => void) {
    super(text, callback);
    this.#chunk = chunk;
  }

  handleCopyInResponse(connection: CopyConnection): void {
    connection.sendCopyFromChunk(this.#chunk);
    connection.endCopyFrom();
  }
}

/** Runs a `COPY … FROM STDIN`. `data` is the whole input, in the format that the statement names. */
export function copyInto(client: pg.ClientBase, text: string, data: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    client.query(new CopyQuery(text, data, (error) => (error ? reject(error) : resolve())));
  });
}
