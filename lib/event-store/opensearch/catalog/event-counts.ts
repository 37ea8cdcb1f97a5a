import { type EventTimes } from "#core/store/writer.ts";
import { DAY_MICROS, DAY_MS } from "#core/time-units.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type LogEnd } from "./committed-offsets.ts";
import { type IndexRow } from "./indices.ts";
import { type EndRows, LOG_ENDS, toLogEnds } from "./passed.ts";

// Weir never deletes a document from a listed index, and a document keeps its offset. So an index has lost events if it
// has fewer documents below the committed offsets than the commits have added. Newer events cannot make up for them.

/** What PostgreSQL knows about the number of events in an index. */
export interface CountedIndex extends IndexRow {
  /** How many documents the commits have counted. */
  readonly counted: number;
  /** How many documents it must have. That includes those that were found although no commit had counted them. */
  readonly expected: number;
  /** How many of those it lacked at the last check. */
  readonly missing: number;
}

/** The state of all indices at one moment. */
export interface EventCounts {
  /** Newest first. */
  readonly indices: readonly CountedIndex[];
  /** The counts cover only the documents below these offsets. */
  readonly ends: readonly LogEnd[];
}

// One statement, so that the counts and the offsets are from the same moment.
const READ_COUNTS = `
select array(
  select json_build_object('id', id, 'name', name, 'pattern', pattern, 'firstDay', lower(days), 'endDay', upper(days),
    'counted', counted, 'expected', counted + count_adjustment, 'missing', missing_events)
  from events.opensearch_index,
    lateral (select coalesce(sum(events), 0) as counted from events.opensearch_offsets where index_name = name) as commits
  where removed_index is null order by days desc
) as indices, ${LOG_ENDS} as ends`;

/** See {@link EventCounts}. */
export async function readEventCounts(db: Pick<Tx, "query">): Promise<EventCounts> {
  type Row = Pick<EventCounts, "indices"> & { readonly ends: EndRows };
  const { indices, ends } = (await db.query<Row>({ text: READ_COUNTS })).rows[0]!;
  return { indices, ends: toLogEnds(ends) };
}

const RECORD_COUNT = `
update events.opensearch_index set count_adjustment = $3, missing_events = $4
where id = $1 and removed_index is null and count_adjustment = $2`;

/**
 * Records how many documents an index has below the `ends` that were read with it, and returns how many it lacks. Records
 * nothing, and returns undefined, if another worker's count or an acknowledgement has changed what is expected meanwhile.
 */
export async function recordCount(
  db: Pick<Tx, "query">,
  { id, counted, expected }: CountedIndex,
  found: number,
): Promise<number | undefined> {
  const missing = Math.max(0, expected - found);
  const values = [id, expected - counted, Math.max(expected, found) - counted, missing];
  return (await db.query({ text: RECORD_COUNT, values })).rowCount === 1 ? missing : undefined;
}

/** An OpenSearch index that lacks events which Weir has stored. */
export interface IndexLoss {
  /** The index's alias. */
  readonly name: string;
  readonly missing: number;
}

const LOSSES = `
select id, name, missing_events::float8 as missing from events.opensearch_index
where missing_events > 0 and removed_index is null order by days`;

/** Lists the losses that are neither repaired nor acknowledged, oldest index first. It does not ask the cluster. */
export async function listIndexLosses(db: Pick<Tx, "query">): Promise<readonly IndexLoss[]> {
  return (await db.query<IndexLoss>({ text: LOSSES })).rows;
}

const COUNT_LOST = `
select coalesce(sum(missing_events), 0)::float8 as lost from events.opensearch_index
where missing_events > 0 and removed_index is null
  and upper(days) * ${DAY_MICROS}::numeric > $1::numeric and (lower(days) * ${DAY_MICROS}::numeric >= $2::numeric) is not true`;

/** Implements `EventWriter.countLost`. It does not ask the cluster. */
export async function countLost(db: Pick<Tx, "query">, { since, until }: EventTimes): Promise<number> {
  return (await db.query<{ lost: number }>({ text: COUNT_LOST, values: [since, until] })).rows[0]!.lost;
}

// Results count as complete from now on, but the row groups may still have the lost events, and have those twice that
// their producers have sent again. So they become stale in the same statement.
const ACKNOWLEDGE = `
with lost as (${LOSSES} for no key update), stale as (
  insert into events.opensearch_stale_time (times)
  select int8multirange(int8range(lower(days) * ${DAY_MS}::int8, upper(days) * ${DAY_MS}::int8))
  from events.opensearch_index where id in (select id from lost)
)
update events.opensearch_index as known set count_adjustment = count_adjustment - missing_events, missing_events = 0
from lost where known.id = lost.id returning lost.name, lost.missing`;

/** Stops expecting the events of every loss that {@link listIndexLosses} lists, has their indices' row groups rebuilt, and returns those losses. */
export async function acknowledgeIndexLosses(db: Pick<Tx, "query">): Promise<readonly IndexLoss[]> {
  return (await db.query<IndexLoss>({ text: ACKNOWLEDGE })).rows;
}
