import pg from "pg";

import { SharedClient } from "./budget/shared-client.ts";

/** One statement of a pipeline. */
export interface Statement {
  /** With a name, it is prepared once for each connection. */
  readonly name?: string;
  readonly text: string;
  readonly values?: unknown[];
  /** The whole input of a `COPY … FROM STDIN`, in the format that the statement names. */
  readonly input?: Uint8Array;
}

/** How pg converts the parameters of its own queries. Its type declarations omit this. */
const { prepareValue } = (pg as unknown as { utils: { prepareValue: (value: unknown) => unknown } }).utils;

/** pg's connection, with the messages that its type declarations omit or get wrong. */
interface Protocol {
  readonly stream: pg.Connection["stream"];
  close(target: { type: "S"; name: string }): void;
  parse(statement: { name: string; text: string }): void;
  bind(portal: { statement: string; values: Statement["values"]; valueMapper: typeof prepareValue }): void;
  describe(target: { type: "P" }): void;
  execute(): void;
  sendCopyFromChunk(chunk: Uint8Array): void;
  endCopyFrom(): void;
  sync(): void;
}

/** The names of the statements that pipelines are known to have prepared. */
const preparedIn = new WeakMap<pg.ClientBase, Set<string>>();
const pooled = new WeakSet<pg.ClientBase>();

/** Makes a connection's pipelines prepare nothing, because a pooler may give each transaction to another backend. */
export function ignoreStatementNames(client: pg.ClientBase): void {
  pooled.add(client);
}

/**
 * Runs statements in one round trip, and returns their results in order. After one fails, PostgreSQL skips the rest, so a
 * COMMIT can be among them. pg's own pipeline mode would run them regardless.
 */
export async function runPipeline(
  client: pg.ClientBase,
  given: readonly Statement[],
): Promise<readonly pg.QueryResult[]> {
  const named = client instanceof SharedClient ? given.map((each) => client.withPrefix(each)) : given;
  const statements: readonly Statement[] = pooled.has(client)
    ? named.map(({ name: _name, ...rest }) => rest)
    : named;
  const prepared = preparedIn.getOrInsertComputed(client, () => new Set());
  const results = await new Promise<pg.QueryResult | pg.QueryResult[]>((resolve, reject) => {
    client.query(
      new PipelineQuery(statements, prepared, (error, result) => (error ? reject(error) : resolve(result))),
    );
  });
  for (const { name } of statements) if (name !== undefined) prepared.add(name);
  return Array.isArray(results) ? results : [results];
}

class PipelineQuery extends pg.Query {
  constructor(
    statements: readonly Statement[],
    prepared: ReadonlySet<string>,
    callback: (error: Error | undefined, result: pg.QueryResult) => void,
  ) {
    super("", callback);
    this.submit = (connection) => {
      const protocol = connection as unknown as Protocol;
      protocol.stream.cork();
      for (const statement of statements) send(protocol, statement, prepared);
      protocol.sync();
      protocol.stream.uncork();
    };
  }

  /** The input is already on its way. pg's own Query fails every COPY … FROM STDIN here. */
  handleCopyInResponse(): void {}
}

function send(
  protocol: Protocol,
  { name, text, values, input }: Statement,
  prepared: ReadonlySet<string>,
): void {
  // The prefix keeps them apart from the statements that pg prepares.
  const statement = name === undefined ? "" : `pipeline.${name}`;
  if (name === undefined || !prepared.has(name)) {
    if (name !== undefined) {
      // Close stops the idle timeouts but leaves the session shown as idle, so nothing would end it after a network cut.
      protocol.parse({ name: "", text: "" });
      // A pipeline that failed may have prepared it.
      protocol.close({ type: "S", name: statement });
    }
    protocol.parse({ name: statement, text });
  }
  protocol.bind({ statement, values, valueMapper: prepareValue });
  protocol.describe({ type: "P" });
  protocol.execute();
  if (input === undefined) return;
  protocol.sendCopyFromChunk(input);
  protocol.endCopyFrom();
}
