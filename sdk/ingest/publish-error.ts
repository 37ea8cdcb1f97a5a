import { type Reason } from "../../lib/core/reason.ts";
import { brand } from "../brand.ts";
import { type WeirError } from "../rpc/error.ts";
import { type CloudEvent } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";

/**
 * Why an event was not acknowledged. If the last error came from Weir, this is Weir's reason. Otherwise, it is one of
 * the following reasons.
 *
 * - `BUFFER_FULL`: the buffer was full and `onFull` is "refuse".
 * - `CLOSED`: the publisher was already closed.
 * - `CANCELLED`: a signal was aborted.
 * - `DEADLINE_EXCEEDED`: `timeoutMs` passed without any response.
 * - `SCHEMA_MISMATCH`: the data does not match its schema in the client's option `schemas`.
 * - `UNREACHABLE`: the last error did not come from Weir, and either `timeoutMs` passed or a retry would not help.
 */
export type PublishReason = Reason | "BUFFER_FULL" | "CLOSED" | "UNREACHABLE" | (string & {});

/** The error that `publish` rejects with. */
export class PublishError extends Error {
  static {
    brand(this, "PublishError");
  }

  override readonly name = "PublishError";
  readonly reason: PublishReason;
  /**
   * "refused": the event was not published. "unknown": the event may have been published. Publishing it again with the
   * same id and time is safe, because it is stored once.
   */
  readonly outcome: "refused" | "unknown";
  /**
   * The event as a message, with its id and time. If a plain event was invalid, the message has only the id, source and
   * type.
   */
  readonly event: CloudEvent;
  /** The last error received for the event, with every violation, or undefined if there was none. */
  readonly answer: WeirError | undefined;

  constructor(
    event: CloudEvent,
    details: {
      reason: PublishReason;
      outcome: "refused" | "unknown";
      text: string;
      answer?: WeirError | undefined;
    },
  ) {
    const summary = details.outcome === "refused" ? "was not published" : "may have been published";
    super(
      `Event ${JSON.stringify(event.id)} from ${JSON.stringify(event.source)} ${summary}: ${details.text}`,
    );
    this.reason = details.reason;
    this.outcome = details.outcome;
    this.event = event;
    this.answer = details.answer;
  }
}
