import { type TopicPartition } from "#event-log/log.ts";
import { weirCommand } from "#runtime/installation.ts";

/** A partition whose log does not match its checkpoint. */
export interface FailedPartition extends TopicPartition {
  readonly group: string;
  /** The offset at which reading should have resumed. */
  readonly offset: bigint;
  /** The source of that offset: the checkpoint or, if there is none, the log's committed offset. */
  readonly by: "checkpoint" | "committed";
  readonly why: "BEYOND_END" | "ANOTHER_TOPIC" | "OVERWRITTEN";
  readonly logStart: bigint;
  readonly logEnd: bigint;
}

/**
 * Explains why partitions of one topic and group failed, and gives the SQL that rewinds them: one statement per log
 * start offset.
 */
export function describeFailed(failed: readonly FailedPartition[]): string {
  const found = failed.map(({ topic, partition, group, offset, by, why, logEnd }) => {
    const what = `${by === "checkpoint" ? "the checkpoint" : "the committed offset"} of ${topic}/${partition} in group ${group} is ${offset}`;
    if (why === "ANOTHER_TOPIC") return `${what}, and the topic has since been recreated`;
    if (why === "OVERWRITTEN")
      return `${what}, and the log has other records at offsets that were already read`;
    return offset > logEnd
      ? `${what}, beyond the log end offset ${logEnd}`
      : `${what}, and the log went backwards before it grew to ${logEnd}`;
  });
  const restart = weirCommand(`consumers restart ${failed[0]!.group} --to earliest`);
  const starts = Map.groupBy(failed, ({ logStart }) => logStart);
  const statements = [...starts].map(([start, partitions]) => rewindSql(start, partitions));
  return (
    `FAILED: ${found.join("; ")}. The log was recreated or replaced by an older copy, so it will not be read. ` +
    `If it was moved and holds the same records at the same offsets, see docs/operating/runbook.md. ` +
    `To read it from the start, run \`${restart}\`. If no server is running, run: ${statements.join(" ")}`
  );
}

function rewindSql(start: bigint, partitions: readonly FailedPartition[]): string {
  const { group = "", topic = "" } = partitions[0] ?? {};
  const numbers = partitions.map(({ partition }) => partition).toSorted((a, b) => a - b);
  return (
    `update consumer.checkpoint set next_offset = ${start}, high_water = ${start}, generation = generation + 1, ` +
    `log_id = null, log_since = clock_timestamp() ` +
    `where group_id = ${sqlLiteral(group)} and topic = ${sqlLiteral(topic)} and partition in (${numbers.join(", ")});`
  );
}

function sqlLiteral(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
