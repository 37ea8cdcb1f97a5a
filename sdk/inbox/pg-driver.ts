import { queryText } from "../outbox-transaction.ts";
import { type Driver, guard } from "./driver.ts";

/** What the inbox uses of a pg pool. */
export interface PgPool {
  readonly idleCount: number;
  readonly options?: { readonly max?: number };
  connect(): Promise<PgClient>;
  query(text: string, values: unknown[]): Promise<unknown>;
  on(event: "error", listener: () => void): unknown;
}

interface PgClient {
  query(text: string, values?: unknown[]): Promise<unknown>;
  release(shouldClose?: boolean): void;
  on(event: "error", listener: () => void): unknown;
}

/** The part of a Drizzle database that sends its queries. */
export interface DrizzleSession {
  client: unknown;
  transaction<T>(run: (tx: { readonly session?: unknown }) => T): Promise<Awaited<T>>;
}

/** Resolves with a function that gives the permit back. */
type Semaphore = (signal: AbortSignal) => Promise<() => void>;

/** All inboxes of a pool share one. */
const semaphores = new WeakMap<PgPool, Semaphore>();
const silenced = new WeakSet<PgPool | PgClient>();

/** Runs transactions on connections of a pg pool. With a `session` of Drizzle, the handler's `tx` is Drizzle's. */
export function createPgDriver(pool: PgPool, session?: DrizzleSession): Driver {
  ignoreErrors(pool);
  // One connection stays free. With a transaction on each, a handler that also queries the pool would wait for ever.
  const acquire = semaphores.get(pool) ?? createSemaphore(Math.max(1, (pool.options?.max ?? Infinity) - 1));
  semaphores.set(pool, acquire);

  const transact: Driver["transact"] = async (work, { closing }) => {
    const client = await pool.connect();
    ignoreErrors(client);
    if (closing.aborted) return client.release();
    const close = (): void => client.release(true);
    closing.addEventListener("abort", close);
    let isReusable = true;
    try {
      await client.query("begin");
      await work({ own: client, forHandler: (check) => toHandlerTx(client, check, session) });
      await client.query("commit");
    } catch (error) {
      await client.query("rollback").catch(() => (isReusable = false));
      throw error;
    } finally {
      closing.removeEventListener("abort", close);
      if (!closing.aborted) client.release(!isReusable);
    }
  };

  return {
    isTrusted: true,
    async transact(work, limits) {
      const release = await acquire(limits.closing);
      await transact(work, limits).finally(release);
    },
    runElsewhere: (statement) =>
      queryText({ query: (text, values) => pool.query(text, values) }, statement, "The inbox"),
  };
}

function toHandlerTx(client: PgClient, check: () => void, session: DrizzleSession | undefined): unknown {
  const checked = guard(client, check);
  const replaced: Partial<PgClient> = {
    // A query that comes too late must not end the process, even if it is from a timer and nothing awaits it.
    query(...args) {
      try {
        return checked.query(...args);
      } catch (error) {
        const callback: unknown = args.at(-1);
        const rejected = Promise.reject(error as Error);
        rejected.catch(typeof callback === "function" ? (callback as () => void) : () => {});
        return rejected;
      }
    },
    // Releasing it, as one does with a client of one's own, would give an open transaction to the pool.
    release() {},
  };
  const guarded = new Proxy(checked, {
    get: (target, key) => Reflect.get(Object.hasOwn(replaced, key) ? replaced : target, key),
  });
  return session ? toDrizzleTx(session, guarded) : guarded;
}

/**
 * Returns a transaction of Drizzle on a client that is already in one. Its own `transaction` would keep the client to itself, so
 * the inbox could neither close it, nor stop the savepoints and prepared queries that a handler has made from `tx`.
 */
async function toDrizzleTx(shared: DrizzleSession, client: PgClient): Promise<unknown> {
  const session = Object.create(shared) as DrizzleSession;
  // This takes Drizzle's BEGIN and COMMIT.
  session.client = { query: () => Promise.resolve({ rows: [] }) };
  const tx = await session.transaction((made) => made);
  if (tx.session !== session)
    throw new TypeError(
      "The inbox does not know this version of Drizzle. Pass (run) => db.transaction(run) to createInbox.",
    );
  session.client = client;
  return tx;
}

/** pg emits an error when PostgreSQL closes a connection, which ends the process unless it has a listener. Queries fail by themselves. */
function ignoreErrors(emitter: PgPool | PgClient): void {
  if (!silenced.has(emitter)) emitter.on("error", () => {});
  silenced.add(emitter);
}

function createSemaphore(permits: number): Semaphore {
  const waiters = new Set<() => void>();
  let free = permits;
  function release(): void {
    const [next] = waiters;
    if (next === undefined) free += 1;
    else if (waiters.delete(next)) next();
  }
  return (signal) =>
    new Promise((resolve, reject) => {
      const grant = (): void => resolve(release);
      if (free > 0) return ((free -= 1), grant());
      waiters.add(grant);
      signal.addEventListener("abort", () => waiters.delete(grant) && reject(signal.reason as Error));
    });
}
