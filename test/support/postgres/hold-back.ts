import { randomInt } from "node:crypto";

import { type Database } from "#postgres/db/pool.ts";

/** The sessions that {@link holdBack} is blocking. */
export interface BlockedWriters extends AsyncDisposable {
  /** Counts the sessions that are currently blocked. */
  count(): Promise<number>;
}

/**
 * Blocks matching writes to a table in the middle of their transactions, until it is disposed of. `event` and `when`
 * use trigger syntax, such as "update of generation".
 */
export async function holdBack(
  db: Database,
  table: string,
  event: string,
  when = "true",
): Promise<BlockedWriters> {
  const key = randomInt(2 ** 31);
  const client = await db.pool.connect();
  await client.query(`create or replace function hold_back() returns trigger language plpgsql as $$ begin
      perform pg_advisory_xact_lock_shared(tg_argv[0]::int);
      return new;
    end $$;
    create trigger hold_back_${key} before ${event} on ${table} for each row when (${when}) execute function hold_back(${key});
    select pg_advisory_lock(${key})`);
  return {
    async count() {
      const { rows } = await client.query<{ count: number }>(
        "select count(*)::int as count from pg_locks where locktype = 'advisory' and objid = $1 and not granted",
        [key],
      );
      return rows[0]!.count;
    },
    async [Symbol.asyncDispose]() {
      // Locking again waits for the released transactions. The trigger stays, because dropping it can deadlock with them.
      await client.query(`select pg_advisory_unlock(${key}); select pg_advisory_xact_lock(${key})`);
      client.release();
    },
  };
}
