import { rejectUnusableDrizzle } from "../../outbox-transaction.ts";
import { type Connection, type Driver, guardedConnection } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard.ts";
import { createPgDriver, isPgPool, type PgClient } from "./pg.ts";

// The adapter for Drizzle. Tested with 0.44 and 0.45, on pg and on postgres.js.

/** The part of a Drizzle database that sends its queries. */
interface Session {
  client: unknown;
  logger?: { logQuery(): void };
  transaction<T>(run: (tx: { readonly session?: unknown }) => T): Promise<Awaited<T>>;
}

/** A query of the template `sql`. */
interface Sql {
  readonly queryChunks?: readonly ({ readonly value?: unknown } | undefined)[];
}

const RULES: GuardRules = {
  ...DEFAULT_RULES,
  sqlOf(name, [query]) {
    const chunks = (query as Sql | undefined)?.queryChunks;
    return name === "execute" && (chunks?.length === 1 ? chunks[0]?.value?.toString() : query);
  },
};

/** The driver for Drizzle on a pg pool, or undefined for anything else. Throws a TypeError if Drizzle has no transactions. */
export function drizzleOnPgDriver(db: object): Driver | undefined {
  rejectUnusableDrizzle(db, "createInbox");
  const { $client: pool, session } = db as { $client?: unknown; session?: Session };
  if (!isPgPool(pool) || session?.client !== pool) return undefined;
  // The guard also sees Drizzle's builders, so that it notices a write that never runs.
  return createPgDriver(pool, async (client, guard) => guard.protect(await transactionOn(client, session)));
}

/** The connection of a transaction that Drizzle has begun itself, or undefined for another library's. */
export function drizzleConnection(tx: object): Connection | undefined {
  return "$with" in tx ? guardedConnection(tx, RULES) : undefined;
}

/**
 * Returns a transaction of Drizzle on a client that is already in one. Its own `transaction` would keep the client to itself, so
 * the inbox could not close a connection that hangs.
 */
async function transactionOn(client: PgClient, shared: Session): Promise<object> {
  const session = Object.create(shared) as Session;
  // These take Drizzle's BEGIN and COMMIT, which would show in its log as an empty transaction.
  session.logger = { logQuery() {} };
  session.client = { query: () => Promise.resolve({ rows: [] }) };
  const tx = await session.transaction((made) => made);
  if (tx.session !== session)
    throw new TypeError(
      "The inbox does not know this version of Drizzle. Pass (run) => db.transaction(run) to createInbox.",
    );
  session.client = client;
  delete session.logger;
  return tx;
}
