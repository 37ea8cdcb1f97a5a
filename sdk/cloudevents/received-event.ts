import {
  CAUSATION_ID,
  CAUSATION_SOURCE,
  CORRELATION_ID,
  newCorrelationId,
} from "../../lib/core/journey/causes.ts";

/** An event that you received from `consume`, `tail`, `get` or `verifyWebhook`. */
export interface ReceivedEvent {
  readonly source: string;
  readonly id: string;
  /** The event time in RFC 3339, as the producer wrote it. */
  readonly time?: string | undefined;
  readonly extensions: Readonly<Record<string, string>>;
}

/** Throws a TypeError that names `user` unless the value has an event's source, id and extensions. */
export function checkReceived(user: string, event: ReceivedEvent): void {
  // Other forms of an event, such as a protobuf message, keep their time or correlation id where we would miss it.
  if (
    !event?.extensions ||
    ![event.source, event.id].every((each) => typeof each === "string" && each !== "")
  )
    throw new TypeError(
      `${user} needs an event as consume, tail, get or verifyWebhook gives it, with its source, id and extensions. A name, a receipt or a webhook template's result is no event.`,
    );
}

/** Adds the extensions that name a cause, if there is one. A `correlationid` that is already set is kept. */
export function withCause<Value>(
  extensions: Readonly<Record<string, Value>> | undefined,
  cause: ReceivedEvent | undefined,
): Readonly<Record<string, Value | string>> {
  if (cause === undefined) return extensions ?? {};
  checkReceived("causedBy", cause);
  return {
    [CORRELATION_ID]: cause.extensions[CORRELATION_ID] || newCorrelationId(cause),
    ...extensions,
    // They come last, because a handler that copies its event's extensions also copies that event's cause.
    [CAUSATION_ID]: cause.id,
    [CAUSATION_SOURCE]: cause.source,
  };
}
