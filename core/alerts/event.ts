import { type CloudEvent } from "../event.ts";
import { ownEvent } from "../own-events.ts";
import { type Announcement } from "./tracking.ts";

/** An announcement that waits to be published. */
export interface ProblemNotice extends Announcement {
  readonly id: string;
}

/** The `weir.problem.*` event for an announcement that was made at `timeMs`, in milliseconds since 1970. */
export function toProblemEvent({ id, kind, finding }: ProblemNotice, timeMs: number): CloudEvent {
  // In a chat, the old advice would read like a new call to act.
  const data = kind === "opened" ? finding : { ...finding, detail: "Weir no longer finds this problem." };
  return ownEvent(
    { id, type: `weir.problem.${kind}`, subject: finding.resource || finding.code },
    timeMs,
    data,
  );
}
