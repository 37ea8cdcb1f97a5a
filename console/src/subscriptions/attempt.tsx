import "./subscriptions.css";

import { durationMs } from "@bufbuild/protobuf/wkt";
import { Clock } from "lucide-react";

import { type Attempt, AttemptOutcome } from "#sdk/index.ts";
import { describeLeaseholder, SKIPPED_ATTEMPT } from "#frontend/deliveries/summary.ts";
import { formatDuration } from "../lib/format.ts";
import { CodeBlock } from "../ui/details.tsx";
import { Badge, EmptyState } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

function describeOutcome(outcome: AttemptOutcome, receiver: string): string | undefined {
  const labels: Partial<Record<AttemptOutcome, string>> = {
    [AttemptOutcome.SUCCEEDED]: receiver === "consumer" ? "Acknowledged" : "Succeeded",
    [AttemptOutcome.RETRYABLE]: "Failed",
    [AttemptOutcome.REJECTED]: `Rejected by the ${receiver}`,
    [AttemptOutcome.THROTTLED]: `Throttled by the ${receiver}`,
    [AttemptOutcome.GONE]: `The ${receiver} is gone`,
  };
  return labels[outcome];
}

interface ReceiverProps {
  /** What to call the receiver. Default: "endpoint", which is the portal's word for every kind. */
  readonly receiver?: string | undefined;
}

/** A delivery's attempts, newest first. */
export function AttemptList({
  attempts,
  receiver,
}: ReceiverProps & { readonly attempts: readonly Attempt[] }) {
  if (attempts.length === 0) return <EmptyState icon={Clock} title="No attempts yet" />;
  return (
    <div className="stack">
      {attempts
        .map((attempt, index) => <AttemptView key={index} attempt={attempt} receiver={receiver} />)
        .toReversed()}
    </div>
  );
}

/** One attempt with the receiver's response. */
export function AttemptView({
  attempt,
  receiver = "endpoint",
}: ReceiverProps & { readonly attempt: Attempt }) {
  const { outcome, httpStatus, time, duration, responsePreview, location, error, probe } = attempt;
  const failure = outcome === AttemptOutcome.THROTTLED ? "warning" : "danger";
  const holder = describeLeaseholder(attempt);
  return (
    <div className={`attempt-card tone-${outcome === AttemptOutcome.SUCCEEDED ? "success" : failure}`}>
      <div className="row wrap">
        <strong>{describeOutcome(outcome, receiver)}</strong>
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
