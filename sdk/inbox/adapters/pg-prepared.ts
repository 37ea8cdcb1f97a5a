import { createHash } from "sha256-uint8array";
import { encodeUtf8 } from "../../../lib/core/encoding/utf8.ts";
import { hasSqlState } from "../../deliveries/describe-error.ts";
import { type PgTransaction, queryText, type Statement } from "../../outbox-transaction.ts";
import type { Begun } from "../statements.ts";

// The part of the pg adapter that makes marking cheap. PostgreSQL takes longer to parse and plan the marking statement than to
// run it, so the statement is prepared once for each connection, and sent in the same round trip as BEGIN.

/** A client of pg. pg-native has none of the optional members. */
interface Client extends PgTransaction {
  query(textOrQuery: string | object, values?: unknown[]): Promise<unknown>;
  /** The process id that the server or a pooler has announced. */
  readonly processID?: number;
  readonly connection?: Protocol;
}

/** The messages of PostgreSQL's extended query protocol. pg passes this object to a custom query, such as those of pg-cursor. */
interface Protocol {
  readonly stream: { cork?(): void; uncork?(): void };
  close(target: { type: "S"; name: string }): void;
  parse(statement: { name?: string; text: string }): void;
  bind(portal: { statement?: string; values?: readonly unknown[] }): void;
  execute(): void;
  sync(): void;
}

type QueryClass = new (text: string, callback: (error?: Error | null) => void) => object;

/** The SQLSTATE of a missing prepared statement, as after DISCARD ALL or DEALLOCATE ALL. */
const NOT_PREPARED = "26000";

/** The names that each client has prepared, or false if it prepares nothing. A client is missing until its first mark. */
const preparedBy = new WeakMap<Client, Set<string> | false>();
const namesByText = new Map<string, string>();

/** Begins a transaction. If `mark` is given, returns a function to call next, which resolves with that statement's value. */
export async function begin(client: Client, mark?: Statement): Promise<(() => Promise<string>) | undefined> {
  const prepared = preparedBy.get(client);
  if (mark && prepared) {
    const value = await beginAndRun(client, mark, prepared).catch((error: unknown) => {
      if (!hasSqlState(error, NOT_PREPARED)) throw error;
    });
    if (value !== undefined) return () => Promise.resolve(value);
    // Whatever has dropped the statement, or kept it from being sent, will probably do so again.
    preparedBy.set(client, false);
    await client.query("rollback");
  }
  await client.query("begin");
  return mark && (() => runUnprepared(client, mark));
}

/** Runs the mark like any other statement, and learns from its result whether the client may prepare it. */
async function runUnprepared(client: Client, mark: Statement): Promise<string> {
  const value = await queryText(client, mark, "The inbox");
  if (preparedBy.has(client)) return value;
  // A pooler announces a process id of its own, and can give each transaction to another backend.
  const isDirect = (JSON.parse(value) as Begun).processId === String(client.processID);
  preparedBy.set(
    client,
    isDirect && client.connection?.parse !== undefined && "Query" in client.constructor && new Set(),
  );
  return value;
}

/**
 * Sends BEGIN and a prepared statement in one round trip. If BEGIN fails, PostgreSQL skips the statement.
 *
 * Resolves with undefined if a wrapper of `client.query` has rejected the custom query, or has run only its text. That text is
 * "begin", so the statement can never run outside a transaction.
 */
function beginAndRun(
  client: Client,
  { text, values }: Statement,
  prepared: Set<string>,
): Promise<string | undefined> {
  const name = nameOf(text);
  let value: string | undefined;

  function submit(protocol: Protocol): void {
    protocol.stream.cork?.();
    protocol.parse({ text: "begin" });
    protocol.bind({});
    protocol.execute();
    if (!prepared.has(name)) {
      // An attempt that then failed, or another copy of the SDK, may have prepared it.
      protocol.close({ type: "S", name });
      protocol.parse({ name, text });
    }
    protocol.bind({ statement: name, values });
    protocol.execute();
    protocol.sync();
    protocol.stream.uncork?.();
  }

  function handleDataRow({ fields }: { readonly fields: readonly string[] }): void {
    prepared.add(name);
    value = fields[0];
  }

  return new Promise((resolve, reject) => {
    // With its option `pipeline`, pg accepts only instances of its own class.
    const { Query } = client.constructor as unknown as { Query: QueryClass };
    const query = new Query("begin", (error) => (error ? reject(error) : resolve(value)));
    // These are not enumerable, so a wrapper that copies the query gets an ordinary one.
    Object.defineProperties(query, { submit: { value: submit }, handleDataRow: { value: handleDataRow } });
    // pg returns the query itself, and reports every error to the callback. Any other outcome comes from a wrapper.
    (async () => await client.query(query))().then(
      (result) => result === query || result === undefined || resolve(value),
      () => resolve(value),
    );
  });
}

/** The name depends on the text, because several versions of the SDK can share a pool. */
function nameOf(text: string): string {
  if (!namesByText.has(text)) {
    const hash = createHash("sha256").update(encodeUtf8(text)).digest("hex");
    namesByText.set(text, `weir.inbox.${hash.slice(0, 16)}`);
  }
  return namesByText.get(text)!;
}
