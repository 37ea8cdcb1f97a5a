import { hasSqlState } from "../../deliveries/describe-error.ts";
import { queryText } from "../../outbox-transaction.ts";
import { within } from "../../waits.ts";
import type { Driver, ExtraConnection } from "../driver.ts";
import { DEFAULT_RULES } from "../guard-rules.ts";
import type { Guard } from "../guard.ts";
import { READ_ONLY } from "../statements.ts";
import { begin } from "./pg-prepared.ts";

// The adapter for pg. Tested with 8.16 and 8.23.

/** What the inbox reads of a pg pool's options. */
export interface PgOptions {
  readonly max?: number;
  readonly connectionTimeoutMillis?: number | undefined;
}

/** What the inbox uses of a pg pool. */
export interface PgPool {
  readonly idleCount: number;
  readonly totalCount: number;
  readonly waitingCount: number;
  readonly options?: PgOptions;
  connect(): Promise<PgClient>;
  query(text: string, values: unknown[]): Promise<unknown>;
  on(event: "error", listener: (error: Error) => void): unknown;
  on(event: "acquire", listener: (client: PgClient) => void): unknown;
}

/** What the inbox uses of a pg client. */
export interface PgClient {
  query(text: string, values?: unknown[]): Promise<unknown>;
  release(shouldClose?: boolean): void;
  on(event: "error", listener: (error: Error) => void): unknown;
}

/** The messages that a client of pg receives from PostgreSQL. */
interface Messages {
  prependListener(event: "commandComplete", listener: (message: { text: string }) => void): unknown;
  prependListener(event: "readyForQuery", listener: (message: { status: string }) => void): unknown;
}

/** How the watched transaction of each connection has ended. After a commit, a rollback belongs to another transaction. */
const ends = new WeakMap<Messages, "commit" | "rollback" | undefined>();
/** The pools and clients that have a listener, with the first error of each. */
const firstErrors = new WeakMap<PgPool | PgClient, Error | undefined>();

/** Recognises a pool by its members, so that pg need not be installed. */
export function isPgPool(value: unknown): value is PgPool {
  const { idleCount, connect } = Object(value) as Record<string, unknown>;
  return typeof idleCount === "number" && typeof connect === "function";
}

/** Whether a value is a single connection of pg. */
export function isPgClient(value: unknown): boolean {
  return "connectionParameters" in Object(value) && typeof (value as PgPool).connect === "function";
}

/** Returns a function that says whether a client's open transaction has since rolled back, or undefined unless the client is pg's. */
export function watchForRollback(client: object | undefined): (() => boolean) | undefined {
  const messages = isPgClient(client) ? (client as { connection?: Messages }).connection : undefined;
  if (!messages) return undefined;
  if (!ends.has(messages)) {
    const note = (end: "commit" | "rollback"): unknown => ends.set(messages, ends.get(messages) ?? end);
    // These are the tag with which PostgreSQL confirms a commit, and the status of a session outside a transaction.
    messages.prependListener("commandComplete", ({ text }) => text === "COMMIT" && note("commit"));
    messages.prependListener("readyForQuery", ({ status }) => status === "I" && note("rollback"));
  }
  ends.set(messages, undefined);
  return () => ends.get(messages) === "rollback";
}

/** Runs transactions on connections of a pg pool. The handler's `tx` is the guarded client, or what `toTx` makes of that. */
export function createPgDriver(
  pool: PgPool,
  toTx: (client: PgClient, guard: Guard) => unknown = (client) => client,
): Driver {
  // Another library may take the connections from the pool.
  if (!firstErrors.has(pool)) pool.on("acquire", listenForErrors);
  listenForErrors(pool);

  const transact: Driver["transact"] = async (work, { closing }, statement) => {
    const client = await pool.connect();
    listenForErrors(client);
    if (closing.aborted) return client.release();
    const close = (): void => client.release(true);
    closing.addEventListener("abort", close);
    let isReusable = true;
    try {
      const mark = await begin(client, statement);
      await work({
        own: client,
        mark,
        rules: DEFAULT_RULES,
        hasRolledBack: watchForRollback(client),
        callHandler: async (guard, handle) =>
          handle(await toTx(withoutRelease(guard.protect(client)), guard)),
        closeReason: () => firstErrors.get(client),
      });
      await client.query("commit");
    } catch (error) {
      isReusable = !hasSqlState(error, READ_ONLY);
      await client.query("rollback").catch(() => (isReusable = false));
      throw error;
    } finally {
      closing.removeEventListener("abort", close);
      if (!closing.aborted) client.release(!isReusable);
    }
  };

  return {
    pool,
    poolSize: pool.options?.max,
    lacksConnectionTimeout: pool.options && !pool.options.connectionTimeoutMillis,
    countUsers: () => pool.totalCount - pool.idleCount + pool.waitingCount,
    extraConnection: extraConnectionOf(pool),
    transact,
    runElsewhere: (statement) =>
      queryText({ query: (text, values) => pool.query(text, values) }, statement, "The inbox"),
  };
}

function extraConnectionOf(pool: PgPool): ExtraConnection {
  const { options = {} } = pool;
  const isOverfull = (): boolean => pool.totalCount > (options.max ?? Infinity);
  let hasAnswered = false;

  /** pg reads `max` as soon as `connect` is called, so no other caller sees the higher value. Another pool makes this call wait. */
  async function connectBeyondSize(): Promise<PgClient> {
    const { max = 0 } = options;
    Reflect.set(options, "max", max + 1);
    try {
      return pool.connect();
    } finally {
      Reflect.set(options, "max", max);
    }
  }

  return {
    async open(waitMs) {
      if (isOverfull()) return hasAnswered;
      hasAnswered = false;
      const connecting = connectBeyondSize();
      // A pooler such as PgBouncer accepts a connection even if it has none left to the database.
      const answering = connecting.then((client) => client.query("select 1"));
      const isUsable = (await within(waitMs, answering).catch(() => {})) !== undefined;
      // The pool passes it to the caller that has waited longest.
      connecting.then((client) => client.release(!isUsable)).catch(() => {});
      return (hasAnswered = isUsable);
    },
    close() {
      if (!hasAnswered || !isOverfull()) return;
      pool
        .connect()
        .then((client) => client.release(isOverfull()))
        .catch(() => {});
    },
  };
}

/** Releasing the client, as one does with a client of one's own, would give an open transaction to the pool. */
function withoutRelease(client: PgClient): PgClient {
  return new Proxy(client, {
    get: (target, key) => (key === "release" ? () => {} : Reflect.get(target, key)),
  });
}

/** pg emits an error when PostgreSQL closes a connection, which ends the process unless it has a listener. Queries fail by themselves. */
function listenForErrors(emitter: PgPool | PgClient): void {
  if (firstErrors.has(emitter)) return;
  firstErrors.set(emitter, undefined);
  (emitter as Pick<PgClient, "on">).on("error", (error) =>
    firstErrors.set(emitter, firstErrors.get(emitter) ?? error),
  );
}
