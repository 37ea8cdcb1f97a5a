import { type Database } from "#postgres/db/pool.ts";

// Moving stored times back would leave behind those that a worker has in memory, so the database's clock goes forward
// instead. This process's clock stays, so any decision that depends on it comes out wrong.

/** The session settings under which statements see the clock. */
export const CLOCK_SETTINGS = { search_path: "public,pg_catalog" } as const;

/** The time of one database, which can be ahead of the real time. */
export interface Clock {
  /** In milliseconds since 1970. */
  now(): number;
  advance(ms: number): Promise<void>;
  /** From now on, only `advance` moves it. */
  stop(): Promise<void>;
  /** Goes back to the real time. */
  reset(): Promise<void>;
}

const shifted = (name: string, volatility: string): string => `
create function public.${name}() returns timestamptz language plpgsql ${volatility} as
  $$ begin return coalesce(to_timestamp(nullif(pg_sequence_last_value('public.stopped_at_ms'), 0) / 1000.0), pg_catalog.${name}())
    + pg_sequence_last_value('public.ahead_ms') * interval '1 ms'; end $$;`;

// A column's default is bound to its function, whatever the search path.
const INSTALL = `
create sequence public.ahead_ms minvalue 0;
create sequence public.stopped_at_ms minvalue 0;
${shifted("now", "stable")} ${shifted("statement_timestamp", "stable")} ${shifted("clock_timestamp", "volatile")}
do $$ begin execute (
  select string_agg(format('alter table %I.%I alter %I set default public.now()', table_schema, table_name, column_name), ';')
  from information_schema.columns where column_default = 'pg_catalog.now()');
end $$`;

/** Gives a test's database a clock. The pool must have {@link CLOCK_SETTINGS}. */
export async function installClock(db: Database): Promise<Clock> {
  let [aheadMs, stoppedAt] = [0, 0];
  async function set(ms: number, stopAt: number): Promise<void> {
    [aheadMs, stoppedAt] = [ms, stopAt];
    await db.pool.query("select setval('public.ahead_ms', $1), setval('public.stopped_at_ms', $2)", [
      ms,
      stopAt,
    ]);
  }
  await db.pool.query(INSTALL);
  await set(0, 0);
  return {
    now: () => (stoppedAt || Date.now()) + aheadMs,
    advance: (ms) => set(aheadMs + ms, stoppedAt),
    stop: () => set(aheadMs, Date.now() + 1),
    reset: () => set(0, 0),
  };
}
