import { type Reason } from "../../lib/core/reason.ts";
import { brand } from "../brand.ts";
import { type WeirError } from "../rpc/error.ts";
import { type CloudEvent } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";

/**
 * Why an event was not acknowledged: Weir's reason if the last error came from Weir, otherwise one of the publisher's
 * own.
 *
 * - `BUFFER_FULL`: the buffer was full and `onFull` is "refuse".
 * - `CLOSED`: the publisher was already closed.
 * - `CANCELLED`: a signal was aborted.
 * - `DEADLINE_EXCEEDED`: `timeoutMs` passed without any response.
 * - `SCHEMA_MISMATCH`: the data does not fit its schema in the client's option `schemas`.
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
   * "refused": the event was not published. "unknown": it may have been. Publishing it again with the same id and time
   * is safe, because it is stored once.
   */
  readonly outcome: "refused" | "unknown";
  /** The event as a message, with its id and time. Of a plain event that was invalid, it has only the id, source and type. */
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
