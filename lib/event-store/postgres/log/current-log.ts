/** SQL condition: the row aliased `event` belongs to the log that started at `log.log_since` (see `logStartTimes`), or that is null. */
export const IS_IN_CURRENT_LOG = "event.stored_at >= coalesce(log.log_since, '-infinity')";
