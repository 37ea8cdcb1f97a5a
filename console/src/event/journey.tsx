import { durationMs } from "@bufbuild/protobuf/wkt";
import { type ReactNode } from "react";

import { type Attempt, AttemptOutcome, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { describeLeaseholder, SKIPPED_ATTEMPT } from "#frontend/deliveries/summary.ts";
import { type GetEventJourneyResponse } from "#sdk/index.ts";
import { formatDuration, formatTime, type Instant, toMs } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Badge, Notice } from "../ui/feedback.tsx";
import { inFlightStep, type Step, stepOf } from "./steps.tsx";

/** Whether more steps are expected soon. */
export function isUnfinished({ stations, inFlight }: GetEventJourneyResponse): boolean {
  return (
    inFlight.length > 0 ||
    stations.some(({ station }) => {
      if (station.case === "recorded") return station.value.state === "PENDING";
      if (station.case !== "delivery") return false;
      return station.value.state === DeliveryState.PENDING || station.value.state === DeliveryState.RETRYING;
    })
  );
}

/** An event's journey as a timeline. The first step shows its time, and later steps the time since then. */
export function Journey({
  journey: { stations, inFlight, unknown, truncated, retention },
}: {
  readonly journey: GetEventJourneyResponse;
}) {
  const chosenZone = useStore(zone);
  const start = stations[0]?.time;
  const since = (time: Instant | undefined): ReactNode => {
    if (time === undefined) return undefined;
    const exact = formatTime(time, chosenZone, true);
    if (start === undefined || time === start) return exact;
    return <span title={exact}>+{formatDuration(Math.max(0, toMs(time) - toMs(start)))}</span>;
  };
  return (
    <>
      <ol className="journey">
        {stations.map((each, index) => {
          const delivery = each.station.case === "delivery" ? each.station.value : undefined;
          return (
            <StepItem key={index} step={stepOf(each)} when={since(delivery?.endTime ?? each.time)}>
              {delivery && <Attempts attempts={delivery.attempts} since={since} />}
            </StepItem>
          );
        })}
        {inFlight.map((record, index) => (
          <StepItem key={index} step={inFlightStep(record)} />
        ))}
      </ol>
      {retention !== undefined && <p className="muted">{retention}</p>}
      {unknown.map((text) => (
        <Notice key={text} tone="warning">
          {text}
        </Notice>
      ))}
      {truncated && <Notice tone="warning">The journey is too long to show in full.</Notice>}
    </>
  );
}

interface StepItemProps {
  readonly step: Step;
  readonly when?: ReactNode;
  readonly children?: ReactNode;
}

/** One step in a list with the class "journey". */
export function StepItem({ step: { icon: Icon, tone, title, notes }, when, children }: StepItemProps) {
  return (
    <li>
      <span className={`journey-icon tone-${tone}`}>
        <Icon />
      </span>
      <div>
        <div className="row spread journey-title">
          <strong>{title}</strong>
          <small className="muted">{when}</small>
        </div>
        {notes.filter(Boolean).map((note, index) => (
          <p key={index}>{note}</p>
        ))}
        {children}
      </div>
    </li>
  );
}

interface AttemptsProps {
  readonly attempts: readonly Attempt[];
  readonly since: (time: Instant | undefined) => ReactNode;
}

function Attempts({ attempts, since }: AttemptsProps) {
  if (attempts.length === 0) return null;
  return (
    <ol className="attempts" aria-label="Attempts">
      {attempts.map((attempt, index) => {
        const { outcome, httpStatus, duration, time, error, responsePreview, probe, textRemoved } = attempt;
        const holder = describeLeaseholder(attempt);
        const hasSucceeded = outcome === AttemptOutcome.SUCCEEDED;
        const label = hasSucceeded ? "Acknowledged" : "Failed";
        return (
          <li key={index}>
            <div className="row muted">
              <Badge tone={hasSucceeded ? "success" : "danger"}>
                {httpStatus === 0 ? label : `HTTP ${httpStatus}`}
              </Badge>
              <span className="grow">
                {probe ? "Probe" : "Attempt"} took {formatDuration(duration ? durationMs(duration) : 0)}
              </span>
              {since(time)}
            </div>
            {holder !== "" && <p className="muted">Pulled by {holder}</p>}
            {attempt.skipped && <p>{SKIPPED_ATTEMPT}</p>}
            {(error || responsePreview) && <pre>{error || responsePreview}</pre>}
            {textRemoved && <p className="muted">The response or error is no longer kept.</p>}
          </li>
        );
      })}
    </ol>
  );
}
