/** A request to the log failed. The message names the request, the log's address and the cause. */
export class EventLogError extends Error {
  override readonly name: string = "EventLogError";
}

/** The log does not allow a request, so repeating it will not help until someone grants the right. */
export class RequestRefusedError extends EventLogError {}

/** A topic differs from the configuration in a way that cannot be repaired, so the process must not start. */
export class TopicMismatchError extends EventLogError {}

/** The log responds, but lacks topics that Weir may not create. Someone else may still create them. */
export class TopicsMissingError extends EventLogError {}
