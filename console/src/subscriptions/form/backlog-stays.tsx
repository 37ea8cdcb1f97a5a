import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { BACKLOG_STAYS, cancelUnmatchedCommand, mayLeaveUnmatched } from "#frontend/deliveries/backlog.ts";
import { problemsOf } from "../../filter/conditions.ts";
import { CodeBlock } from "../../ui/details.tsx";
import { Notice } from "../../ui/feedback.tsx";

/** Says that an edited filter leaves the backlog as it is, and how to cancel what no longer matches. */
export function BacklogStays({ stored, filter }: { readonly stored: Subscription; readonly filter: string }) {
  if (!mayLeaveUnmatched(stored, filter) || problemsOf(filter).length > 0) return null;
  return (
    <Notice tone="warning">
      <div className="stack">
        {BACKLOG_STAYS}
        <CodeBlock label="Command" text={cancelUnmatchedCommand(stored.name, filter)} />
      </div>
    </Notice>
  );
}
