import { setTimeout as sleep } from "node:timers/promises";

import { type AgeLimits, findOldTransactions } from "../accounting/old-transactions.ts";
import { type Database } from "../db/pool.ts";
import { firstDueOf } from "../schema/delivery-lookups.ts";
import { QUEUE_RANGES, startOf } from "../schema/queue-starts.ts";
import { firstUnfinished, OWN_START } from "../subscriptions/backlog.ts";
import { withQueue } from "../subscriptions/queue.ts";
import { COMMIT_MARGIN_MICROS } from "./due.ts";

// Moves the starts of queues forward (../schema/queue-starts.ts). A start must never pass an unfinished delivery, not even one whose
// transaction is still open (invariant 8). Whatever inserts a delivery or makes it due earlier fires a trigger, which moves the start
// back in the same transaction. A trigger cannot see a move that has not committed, so moving forward takes three steps:
//
// 1. Propose the present as the new start. From now on, the triggers move the proposal back too.
// 2. Wait for the transactions that have already written deliveries, because their triggers may have run before that.
// 3. Move the start to the first unfinished delivery, but not beyond what is left of the proposal.

const OLD_SNAPSHOT: AgeLimits = { ageMs: 10_000, transactions: 1_000 };
const MAX_QUEUES = 100;
/** A queue gets a start once this many of its deliveries have finished in two minutes. */
const MIN_FINISHED = 10;
/** A start is moved about once for this many finished deliveries, and at least every minute. */
const FINISHED_PER_MOVE = 100;
/** No index has a queue's lowest position. With more unfinished deliveries than this, its bound stays where it is. */
const MAX_EXAMINED = 10_000;
const WRITERS_WAITS_MS = [10, 40, 200, 750];

const PRESENT = `(now() - interval '${COMMIT_MARGIN_MICROS} microseconds')`;

const LIST_DUE = `
with recursive ${QUEUE_RANGES}
select key, proposed_at is not null as "hasStart" from (
  select key, sum(count) as finished, ${startOf("key", "proposed_due_from")} as proposed_at from (
    select subscription as key, count from delivery.finish_count where time > now() - interval '2 min'
    union all select first_key, ${MIN_FINISHED} from queue_range where first_key > 0 and end_key > 0
  ) as active group by key having sum(count) >= ${MIN_FINISHED}
) as busy
where (proposed_at between ${PRESENT} - least(interval '2 min' * ${FINISHED_PER_MOVE} / finished, '1 min') and now()) is not true
order by finished * date_part('epoch', now() - greatest(proposed_at, now() - interval '1 h')) desc limit ${MAX_QUEUES}`;

// A transaction that has moved a start back has locked it. Nothing here waits for that.
const UNLOCKED = `subscription = $1 and version = (
  select version from delivery.queue_start where subscription = $1 order by version desc limit 1 for update skip locked)`;

// The queue lock keeps two workers from inserting a row each.
const PROPOSE = `
with new as (select nextval('delivery.position') as place, ${PRESENT} as time), updated as (
  update delivery.queue_start
  set version = place, proposed_position_from = greatest(place, position_from),
    proposed_due_from = greatest(time, due_from), proposed_backlog_from = greatest(time, backlog_from)
  from new where ${UNLOCKED} returning version
), inserted as (
  insert into delivery.queue_start (subscription, version, proposed_position_from, proposed_due_from, proposed_backlog_from)
  select $1, place, place, time, time from new where ${startOf("$1", "version")} is null returning version
)
select version from updated union all select version from inserted`;

const WRITERS = `
select array(select virtualtransaction from pg_locks
  where relation = 'delivery.delivery'::regclass and mode = 'RowExclusiveLock'
    and database = (select oid from pg_database where datname = current_database())) as writers`;

// If a trigger moves the proposal back while this runs, the update sees that.
const MOVE = `
with found as materialized (
  select ${firstDueOf("key")} as due_at, (select ${OWN_START} from ${firstUnfinished(1)}) as joined_at, ordered, lowest.*
  from delivery.subscription, lateral (
    select min(position) as position, count(*) < ${MAX_EXAMINED} as is_complete from ${firstUnfinished(MAX_EXAMINED)} where ordered
  ) as lowest where key = $1
)
update delivery.queue_start
set due_from = least(proposed_due_from, due_at), backlog_from = least(proposed_backlog_from, joined_at),
  position_from = case when ordered and is_complete then least(proposed_position_from, position) else position_from end
from found where version = $2 and ${UNLOCKED}`;

const REMOVE = `
delete from delivery.queue_start where ctid = any(array(select ctid from delivery.queue_start for update skip locked))`;

/**
 * Moves the starts of busy queues forward during a long-running transaction, and otherwise removes them. Any number of workers
 * can call it.
 *
 * @param old what counts as a long-running transaction.
 */
export async function maintainStarts(db: Database, old: AgeLimits = OLD_SNAPSHOT): Promise<void> {
  const { rows } = await db.pool.query<{ key: number; hasStart: boolean }>({
    name: "deliveries.due-starts",
    text: LIST_DUE,
  });
  if (rows.length === 0) return;
  if ((await findOldTransactions(db, old)).length > 0)
    await moveStarts(
      db,
      rows.map(({ key }) => key),
    );
  else if (rows.some(({ hasStart }) => hasStart)) await db.pool.query(REMOVE);
}

/** Moves the starts of these queues forward. It gives up if a transaction that has written deliveries stays open for a second. */
export async function moveStarts(db: Database, keys: readonly number[]): Promise<void> {
  const versions = new Map<number, string>();
  for (const key of keys) {
    const proposed = await withQueue(db, key, ({ tx }) =>
      tx.query<{ version: string }>({ name: "deliveries.propose-start", text: PROPOSE, values: [key] }),
    );
    if (proposed?.rows[0]) versions.set(key, proposed.rows[0].version);
  }
  if (!(await waitForWriters(db))) return;
  for (const values of versions) await db.pool.query({ name: "deliveries.move-start", text: MOVE, values });
}

/** Returns whether the transactions that have written deliveries by now have ended. */
async function waitForWriters(db: Database): Promise<boolean> {
  const list = async () => (await db.pool.query<{ writers: string[] }>(WRITERS)).rows[0]!.writers;
  let open = await list();
  for (const ms of WRITERS_WAITS_MS) {
    if (open.length === 0) break;
    await sleep(ms);
    const current = await list();
    open = open.filter((writer) => current.includes(writer));
  }
  return open.length === 0;
}
