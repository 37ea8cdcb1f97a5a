import { microsSql, millisSql } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { raiseCommonFloorSql, raiseShortFloorSql } from "../../postgres/log/floor.ts";
import { type PartitionLog } from "./committed-offsets.ts";

/** The highest offset and accept time among the events that are removed from a log. */
export interface LastRemoved extends PartitionLog {
  readonly offset: bigint;
  /** In milliseconds since 1970. */
  readonly receiveTime: number;
}

const FLOORS = `
select topic, partition, log_since, max("offset") + 1, to_timestamp(max(millis) / 1000.0)
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as last (topic, partition, log, "offset", millis)
join consumer.checkpoint using (topic, partition)
where log >= ${microsSql("greatest(log_since, 'epoch')")} group by topic, partition, log_since`;

function valuesOf(removed: readonly LastRemoved[]): unknown[] {
  const fields = ["topic", "partition", "log", "offset", "receiveTime"] as const;
  return fields.map((field) => removed.map((each) => each[field]));
}

/** Records that events are being removed. Those of a topic that was since recreated do not count. */
export async function raiseLogFloor(tx: Tx, removed: readonly LastRemoved[]): Promise<void> {
  await tx.query({ text: raiseCommonFloorSql(FLOORS), values: valuesOf(removed) });
}

// No commit has located the documents that a move has copied, and they raise the count's adjustment.
const LAST_COMMITTED = `
select topic, partition, log, upper(offsets) - 1 as "offset", ${millisSql("committed_at")} as "receiveTime"
from events.opensearch_offsets where index_name = $1
union all
select topic, partition, log, upper(offsets) - 1, ${millisSql("now()")} from events.committed_offsets
where exists (select from events.opensearch_index where name = $1 and count_adjustment > 0)`;

/** Returns upper bounds for the events that were committed to an index, without asking the cluster. */
export async function readLastCommitted(tx: Tx, index: string): Promise<readonly LastRemoved[]> {
  type Row = Omit<LastRemoved, "log" | "offset"> & Record<"log" | "offset", string>;
  const { rows } = await tx.query<Row>({ text: LAST_COMMITTED, values: [index] });
  return rows.map((row) => ({ ...row, log: BigInt(row.log), offset: BigInt(row.offset) }));
}

/** Like {@link raiseLogFloor}, for the floor of a short part. */
export async function raiseShortFloor(
  tx: Tx,
  partId: number,
  removed: readonly LastRemoved[],
): Promise<void> {
  await tx.query({ text: raiseShortFloorSql(partId, FLOORS), values: valuesOf(removed) });
}
