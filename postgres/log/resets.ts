/**
 * Of each partition of a topic since when its log is read, as columns `log_partition` and `log_since`: what was stored before is of
 * another log, and other records stand at its offsets now. A partition without a checkpoint is absent.
 *
 * @param topic the parameter that has it, such as "$1".
 */
export function logBegins(topic: string): string {
  return `(select partition as log_partition, max(log_since) as log_since from consumer.checkpoint where topic = ${topic} group by partition)`;
}

/** That a row of events.event, `event`, is of the log that begins at `log.log_since`, where there is such a row. */
export const IS_OF_LOG = "event.stored_at >= coalesce(log.log_since, '-infinity')";
