import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type LogStarts } from "../log/positions.ts";
import { logStartTimes } from "../log/resets.ts";

/**
 * SQL condition: whether the record at a position has left the event log. That is so in three cases:
 *
 * - The offset is below the start of its partition.
 * - The position was recorded before the topic was recreated, so its offset now belongs to another record.
 * - The position is in the PostgreSQL log, and the installation has since moved to Kafka.
 *
 * The statement's parameter $2 must be the events topic, and $3 the result of {@link startsAsArray}.
 */
export const leftLog = (topic: string, partition: string, offset: string, recordedAt: string): string => `
case when ${topic} = $2 then ${offset} < ($3::int8[])[${partition} + 1]
  or ${recordedAt} < (select log_since from ${logStartTimes("$2")} as log where log_partition = ${partition})
else ${topic} = '${POSTGRES_TOPICS.events}' end`;

/** Encodes the first offset of each partition as an array parameter, in the order of the partitions' numbers. */
export function startsAsArray({ starts }: LogStarts): Buffer {
  const length = Math.max(-1, ...starts.keys()) + 1;
  return encodeArray(
    "int8",
    Array.from({ length }, (_, partition) => starts.get(partition)?.start),
  );
}
