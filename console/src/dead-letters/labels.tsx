import { type DeadLetter, DeadLetterState } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { Badge } from "../ui/feedback.tsx";

/** What each reason means, and what to do about it. */
export const REASONS: ReadonlyMap<string, string> = new Map([
  ["UNKNOWN_MODE", "Find the producer that writes to the topic directly, and make it send CloudEvents."],
  ["MALFORMED", "The record cannot be parsed. A replay sends the same bytes, so fix the producer."],
  [
    "INVALID_ATTRIBUTES",
    "An attribute is missing or invalid. A replay sends the same bytes, so fix the producer.",
  ],
  ["INVALID_DATA", "The payload is invalid. A replay sends the same bytes, so fix the producer."],
  ["TOO_LARGE", "The event exceeds a limit. A replay sends the same bytes, so fix the producer."],
  ["DECODER_FAULT", "Weir failed while decoding the record. Report it, and replay it after an upgrade."],
  ["UNPERSISTABLE", "PostgreSQL rejected the event. Fix the cause, then replay it."],
  [
    "CONFLICT",
    "The producer reused an id or an idempotency key. Replay it to store and deliver it as a new event, or resolve it.",
  ],
]);

/** Whether a dead letter needs attention, or how it was resolved. */
export function StateBadge({ letter: { state, replays, attempt } }: { readonly letter: DeadLetter }) {
  switch (state) {
    case DeadLetterState.UNRESOLVED:
      return attempt > 0 ? (
        <Badge tone="danger">Failed {attempt + 1} times</Badge>
      ) : (
        <Badge tone="warning">Unresolved</Badge>
      );
    case DeadLetterState.REPLAYED:
      return <Badge>{replays > 1 ? `Replayed ${replays} times` : "Replayed"}</Badge>;
    case DeadLetterState.DISMISSED:
      return <Badge>Dismissed</Badge>;
    case DeadLetterState.SUPERSEDED:
      return <Badge>Superseded</Badge>;
    default:
      return <Badge>Not replayable</Badge>;
  }
}
