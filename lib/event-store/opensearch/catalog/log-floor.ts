import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type PartitionLog } from "./committed-offsets.ts";

/** The highest offset and accept time among the events that are removed from a log. */
export interface LastRemoved extends PartitionLog {
  readonly offset: bigint;
  /** In milliseconds since 1970. */
  readonly receiveTime: number;
}

const RAISE = `
insert into events.log_floor as floor (topic, partition, log_since, next_offset, receive_time)
select topic, partition, log_since, max("offset") + 1, to_timestamp(max(millis) / 1000.0)
from unnest($1::text[], $2::int4[], $3::int8[], $4::int8[], $5::int8[]) as last (topic, partition, log, "offset", millis)
join consumer.checkpoint using (topic, partition)
where log >= ${microsSql("greatest(log_since, 'epoch')")} group by topic, partition, log_since
on conflict (topic, partition) do update
set log_since = excluded.log_since, next_offset = excluded.next_offset,
  receive_time = greatest(floor.receive_time, excluded.receive_time)
where (floor.log_since, floor.next_offset) < (excluded.log_since, excluded.next_offset)`;

/** Records that events are being removed. Those of a topic that was since recreated do not count. */
export async function raiseLogFloor(tx: Tx, removed: readonly LastRemoved[]): Promise<void> {
  const fields = ["topic", "partition", "log", "offset", "receiveTime"] as const;
  await tx.query({ text: RAISE, values: fields.map((field) => removed.map((each) => each[field])) });
}
