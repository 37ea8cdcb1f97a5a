/**
 * A subquery that returns when each partition's current log started, as `log_partition` and `log_since`. Rows stored
 * earlier came from a deleted topic whose offsets have been reused. Partitions without a checkpoint are omitted.
 *
 * @param topic the SQL parameter that holds the topic name, such as "$1".
 */
export function logStartTimes(topic: string): string {
  return `(select partition as log_partition, max(log_since) as log_since from consumer.checkpoint where topic = ${topic} group by partition)`;
}
