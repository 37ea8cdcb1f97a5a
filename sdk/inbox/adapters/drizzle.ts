import { rejectUnusableDrizzle } from "../../outbox-transaction.ts";
import type { Driver } from "../driver.ts";
import { createPgDriver, isPgPool, type PgClient } from "./pg.ts";

// The adapter for Drizzle. Tested with 0.44 and 0.45, on pg and on postgres.js.

/** The part of a Drizzle database that sends its queries. */
interface Session {
  client: unknown;
  logger?: { logQuery(): void };
  transaction<T>(run: (tx: { readonly session?: unknown }) => T): Promise<Awaited<T>>;
}

/** The driver for Drizzle on a pg pool, or undefined for anything else. Throws a TypeError if Drizzle has no transactions. */
export function drizzleOnPgDriver(db: object): Driver | undefined {
  rejectUnusableDrizzle(db, "createInbox");
  const { $client: pool, session } = db as { $client?: unknown; session?: Session };
  if (!isPgPool(pool) || session?.client !== pool) return undefined;
  // The guard also sees Drizzle's builders, so that it notices a write that never runs.
  return createPgDriver(pool, async (client, guard) => guard.protect(await transactionOn(client, session)));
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
