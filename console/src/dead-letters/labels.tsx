import { type DeadLetter } from "#gen/weir/admin/v1/dead_letter_pb.ts";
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
  ["TOO_LARGE", "The event exceeds a limit. Raise the limit on the workers, then replay it."],
  ["DECODER_FAULT", "Weir failed while decoding the record. Report it, and replay it after an upgrade."],
  ["UNPERSISTABLE", "PostgreSQL rejected the event. Fix the cause, then replay it."],
]);

/** Whether a dead letter has been replayed. */
export function ReplayBadge({ letter: { origin, replays, attempt } }: { readonly letter: DeadLetter }) {
  if (origin.case === "foreign") return <Badge>Not replayable</Badge>;
  if (replays > 0) return <Badge>{replays === 1 ? "Replayed" : `Replayed ${replays} times`}</Badge>;
  return attempt > 0 ? <Badge tone="danger">Failed again</Badge> : <Badge tone="warning">Not replayed</Badge>;
}
