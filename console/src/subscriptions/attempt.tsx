import "./subscriptions.css";

import { durationMs } from "@bufbuild/protobuf/wkt";
import { Clock } from "lucide-react";

import { type Attempt, AttemptOutcome } from "#sdk/index.ts";
import { describeLeaseholder, SKIPPED_ATTEMPT } from "#frontend/deliveries/summary.ts";
import { formatDuration } from "../lib/format.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Badge, EmptyState } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

const OUTCOMES: Partial<Record<AttemptOutcome, string>> = {
  [AttemptOutcome.SUCCEEDED]: "Succeeded",
  [AttemptOutcome.RETRYABLE]: "Failed",
  [AttemptOutcome.REJECTED]: "Rejected by the endpoint",
  [AttemptOutcome.THROTTLED]: "Throttled by the endpoint",
  [AttemptOutcome.GONE]: "The endpoint is gone",
};

/** A delivery's attempts, newest first. */
export function AttemptList({ attempts }: { readonly attempts: readonly Attempt[] }) {
  if (attempts.length === 0) return <EmptyState icon={Clock} title="No attempts yet" />;
  return (
    <div className="stack">
      {attempts.map((attempt, index) => <AttemptView key={index} attempt={attempt} />).toReversed()}
    </div>
  );
}

/** One attempt with the endpoint's response. */
export function AttemptView({ attempt }: { readonly attempt: Attempt }) {
  const { outcome, httpStatus, time, duration, responsePreview, location, error, probe } = attempt;
  const failure = outcome === AttemptOutcome.THROTTLED ? "warning" : "danger";
  const holder = describeLeaseholder(attempt);
  return (
    <div className={`attempt-card tone-${outcome === AttemptOutcome.SUCCEEDED ? "success" : failure}`}>
      <div className="row wrap">
        <strong>{OUTCOMES[outcome]}</strong>
        {httpStatus !== 0 && <span className="badge">HTTP {httpStatus}</span>}
        {probe && <Badge>Probe</Badge>}
        <span className="grow" />
        <span className="muted">
          {duration && `${formatDuration(durationMs(duration))} · `}
          <Time value={time} precise />
        </span>
      </div>
      {holder !== "" && <p className="muted">Pulled by {holder}</p>}
      {attempt.skipped && <p>{SKIPPED_ATTEMPT}</p>}
      {error !== "" && <CodeBlock label="Error" text={error} />}
      {location !== "" && <CodeBlock label="Redirect target, which is not followed" text={location} />}
      {responsePreview !== "" && <CodeBlock label="Response body" text={responsePreview} />}
      {attempt.textRemoved && (
        <p className="muted">
          The response or error is no longer kept. Only the first attempt and the latest five attempts keep
          these details.
        </p>
      )}
    </div>
  );
}
