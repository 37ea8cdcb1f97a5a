import { type LogPosition } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { bulkRows } from "#postgres/db/bulk-rows.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { commitOffsets, type LogEnd, type PartitionLog } from "./committed-offsets.ts";
import { type IndexRow } from "./indices.ts";
import { endOf } from "./passed.ts";

// An event's time chooses its index, and says nothing about its offset. So each commit records the offsets that went to
// each index. What a move or Weir 0.3 has committed lacks that record, and counts as being in every index.

/** A record, and the index that has its event. A duplicate counts too, because it may have written the original again. */
export interface Located extends PartitionLog, LogPosition {
  readonly index: string;
  /** The document has this record's position, so the record is not a duplicate. */
  readonly isOriginal: boolean;
}

const RANGES = bulkRows<Located & Record<"first" | "last" | "events", bigint>>({
  index_name: ["text", (row) => row.index],
  topic: ["text", (row) => row.topic],
  partition: ["int4", (row) => row.partition],
  log: ["int8", (row) => row.log],
  first: ["int8", (row) => row.first],
  last: ["int8", (row) => row.last],
  events: ["int8", (row) => row.events],
});

const RECORD = `
insert into events.opensearch_offsets as known (index_name, topic, partition, log, offsets, committed_at, events)
select index_name, topic, partition, log, int8range(first, last, '[]'), clock_timestamp(), events
from ${RANGES.unnest} as batch (${RANGES.names})
on conflict (index_name, topic, partition, log) do update
set offsets = range_merge(known.offsets, excluded.offsets), committed_at = excluded.committed_at,
  events = known.events + excluded.events`;

/** Like `commitOffsets`, and records how many events each index gets, and which. `records` must have every event of the ranges. */
export async function commitLocated(
  tx: Tx,
  ranges: readonly (PartitionLog & OffsetRange)[],
  records: readonly Located[],
): Promise<readonly LogEnd[]> {
  // First, because its locks keep other transactions from the same partitions' rows.
  const ends = await commitOffsets(tx, ranges, { isLocated: true });
  if (records.length === 0) return ends;
  const groups = Map.groupBy(records, (each) => `${each.index} ${each.partition} ${each.log} ${each.topic}`);
  const rows = [...groups.values()].map((group) => {
    const end = endOf(ends, group[0]!);
    // A document below the previous end may have been counted already, by a commit or by the check for losses. Counting it
    // twice would report a loss, whereas that check adds any document that is left out here.
    const added = group.filter(({ isOriginal, offset }) => isOriginal && offset >= (end ?? Infinity));
    const offsets = group.map(({ offset }) => offset);
    const first = offsets.reduce((a, b) => (a < b ? a : b));
    const last = offsets.reduce((a, b) => (a > b ? a : b));
    return { ...group[0]!, first, last, events: BigInt(added.length) };
  });
  await tx.query({ name: "opensearch.locate", text: RECORD, values: RANGES.values(rows) });
  return ends;
}

const WITH_OFFSETS = `
with wanted as (
  select partition, log, int8range(first, next) as span
  from unnest($2::int4[], $3::int8[], $4::int8[], $5::int8[]) as wanted (partition, log, first, next) where first < next
)
select id, name, pattern, lower(days) as "firstDay", upper(days) as "endDay" from events.opensearch_index
where removed_index is null and (
  exists (
    select from wanted where not exists (
      select from events.committed_offsets
      where topic = $1 and partition = wanted.partition and log = wanted.log and located @> span)
  ) or name in (
    select index_name from events.opensearch_offsets as known join wanted using (partition)
    where topic = $1 and known.log >= wanted.log and offsets && span)
) order by days`;

/** Lists the indices that can have an event from these offsets of a topic, oldest first. */
export async function listIndicesWith(
  db: Pick<Tx, "query">,
  topic: string,
  ranges: readonly (Omit<PartitionLog, "topic"> & OffsetRange)[],
): Promise<readonly IndexRow[]> {
  const fields = ["partition", "log", "from", "to"] as const;
  const values = [topic, ...fields.map((field) => ranges.map((range) => range[field]))];
  return (await db.query<IndexRow>({ name: "opensearch.indices-with", text: WITH_OFFSETS, values })).rows;
}

// A count could return to an earlier value after PostgreSQL is restored. A sum of times does not.
const VERSIONS = `
select concat_ws(' ', id,
  (select sum(commits - located_commits) from events.committed_offsets where commits > located_commits),
  (select sum(extract(epoch from committed_at)) from events.opensearch_offsets where index_name = name)) as version
from unnest($1::int4[], $2::text[]) with ordinality as wanted (id, name, nth) order by nth`;

/** Returns a value for each index that changes whenever events may have been committed to it. */
export async function readVersions(
  db: Pick<Tx, "query">,
  indices: readonly IndexRow[],
): Promise<readonly string[]> {
  const { rows } = await db.query<{ version: string }>({
    name: "opensearch.versions",
    text: VERSIONS,
    values: [indices.map(({ id }) => id), indices.map(({ name }) => name)],
  });
  return rows.map(({ version }) => version);
}
