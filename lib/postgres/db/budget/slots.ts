import type pg from "pg";

import { queryRow } from "../sessions/connection.ts";

/** How many connections PostgreSQL gives a role in a database, by the strictest of the server's, database's and role's limits. */
export interface Slots {
  readonly allowed: number;
  /** How many more it would accept now. */
  readonly free: number;
}

/** What to do about too few slots. */
export const SLOTS_REMEDY =
  "Raise max_connections and any limit of the role, database or pooler, close other connections, run fewer processes, or lower WEIR_DATABASE_CONNECTIONS (docs/operating/scaling.md).";

/** Says in a sentence that no slot is free. */
export function describeShortage({ allowed }: Slots): string {
  return `All ${allowed} connections that PostgreSQL allows are in use, so it refuses new ones.`;
}

// pg_stat_activity shows a null backend_type for other roles' sessions, so those count as clients if they have a database
// and a user.
const READ_SLOTS = `
with client as (
  select datname, usename from pg_stat_activity
  where datname is not null and usename is not null and coalesce(backend_type, 'client backend') = 'client backend'
)
select min(allowed) as allowed, min(allowed - used)::int as free from (
  select current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
    - coalesce(current_setting('reserved_connections', true)::int, 0), (select count(*) from client)
  union all
  select datconnlimit, (select count(*) from client where datname = current_database())
  from pg_database where datname = current_database() and datconnlimit >= 0
  union all
  select rolconnlimit, (select count(*) from client where usename = session_user)
  from pg_roles where rolname = session_user and rolconnlimit >= 0
) as each (allowed, used)`;

/** Reads the slots on any connection, which counts as used. */
export function readSlots(db: Pick<pg.ClientBase, "query">, timeoutMs: number): Promise<Slots> {
  return queryRow(db, READ_SLOTS, timeoutMs);
}
