import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { USES_POSTGRES } from "../../installation.ts";
import { leavesOf } from "../partitions/catalog.ts";

/** The size of the store's events. */
export interface TableSize {
  /** Exact for a few, and otherwise from PostgreSQL's statistics. */
  readonly events: number;
  readonly bytes: number;
}

/** Measures the events, which may have been hidden by {@link hideEvents}. */
export async function measureEvents(db: Database): Promise<TableSize> {
  const table = await eventTable(db);
  const { rows } = await db.pool.query<TableSize>(
    `select greatest(sum(greatest(reltuples, 0)), (select count(*) from (select from ${table} limit 100000) as few))::float8 as events,
      sum(pg_total_relation_size(oid))::float8 as bytes
    from ${leavesOf(`'${table}'::regclass`)}`,
  );
  return rows[0]!;
}

/** Keeps every version of Weir from removing a partition, because each raises the log floor when it does. */
export async function suspendRetention(tx: Tx): Promise<void> {
  await tx.query({
    text: `create trigger reject_removal before insert on events.log_floor
      for each statement execute function events.reject_removal()`,
  });
}

/** Undoes {@link suspendRetention}. */
export async function resumeRetention(tx: Tx): Promise<void> {
  await tx.query({ text: "drop trigger reject_removal on events.log_floor" });
}

// A server that still reads this table would return stale results, and its tails would pass over new events. A server
// reports this SQLSTATE as DATABASE_UNAVAILABLE, so clients retry and keep their cursors.
const HIDE = `
alter table events.event rename to moved_event;
truncate events.row_group;
create function events.no_events() returns setof events.moved_event language plpgsql rows 1 as $$
begin
  if ${USES_POSTGRES} then
    raise cannot_connect_now using message = 'The events have moved to OpenSearch. Restart this process with WEIR_OPENSEARCH_URL.';
  end if;
end $$;
create view events.event as select * from events.no_events()`;

/** Makes the events' table look empty to the processes that use OpenSearch, and unavailable to all others. Deletes their row groups. */
export async function hideEvents(tx: Tx): Promise<void> {
  await tx.query({ text: HIDE });
}

/** Whether {@link hideEvents} is in effect. */
export async function areEventsHidden(db: Database): Promise<boolean> {
  return (await db.pool.query("select where to_regclass('events.moved_event') is not null")).rowCount === 1;
}

/** The name of the table that has the events. */
export async function eventTable(db: Database): Promise<string> {
  return (await areEventsHidden(db)) ? "events.moved_event" : "events.event";
}

const DELETE_HIDDEN = `
drop view events.event;
drop function events.no_events;
truncate events.moved_event, events.rollup;
delete from events.row_group where opensearch_index is null;
alter table events.moved_event rename to event`;

/** Deletes the hidden events and what was derived from them. The tables are then as if they had never been used. */
export async function deleteHiddenEvents(tx: Tx): Promise<void> {
  await tx.query({ text: DELETE_HIDDEN });
}
