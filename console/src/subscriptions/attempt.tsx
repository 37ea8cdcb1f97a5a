import "./subscriptions.css";

import { durationMs } from "@bufbuild/protobuf/wkt";

import { type Attempt, AttemptOutcome } from "#sdk/index.ts";
import { formatDuration } from "../lib/format.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Badge } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

const OUTCOMES: Partial<Record<AttemptOutcome, string>> = {
  [AttemptOutcome.SUCCEEDED]: "Succeeded",
  [AttemptOutcome.RETRYABLE]: "Failed",
  [AttemptOutcome.REJECTED]: "Rejected by the endpoint",
  [AttemptOutcome.THROTTLED]: "Throttled by the endpoint",
  [AttemptOutcome.GONE]: "The endpoint is gone",
};

/** One attempt with the endpoint's response. */
export function AttemptView({ attempt }: { readonly attempt: Attempt }) {
  const { outcome, httpStatus, time, duration, responsePreview, location, error, probe } = attempt;
  const failure = outcome === AttemptOutcome.THROTTLED ? "warning" : "danger";
  return (
    <div className={`attempt-card tone-${outcome === AttemptOutcome.SUCCEEDED ? "success" : failure}`}>
      <div className="row wrap">
        <strong>{OUTCOMES[outcome]}</strong>
        {httpStatus !== 0 && <span className="badge">HTTP {httpStatus}</span>}
        {probe && <Badge>Circuit probe</Badge>}
        <span className="grow" />
        <span className="muted">
          {duration && `${formatDuration(durationMs(duration))} · `}
          <Time value={time} precise />
        </span>
      </div>
      {error !== "" && <CodeBlock label="Error" text={error} />}
      {location !== "" && <CodeBlock label="Redirect target, which Weir does not follow" text={location} />}
      {responsePreview !== "" && <CodeBlock label="Response body" text={responsePreview} />}
    </div>
  );
}
