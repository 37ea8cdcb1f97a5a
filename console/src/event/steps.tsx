import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import {
  Ban,
  Check,
  Clock,
  Copy,
  Eraser,
  type LucideIcon,
  RotateCw,
  Split,
  TriangleAlert,
  X,
} from "lucide-react";
import { type ReactNode } from "react";
import { Link } from "wouter";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Station_Recorded } from "#gen/weir/v1/search_pb.ts";
import { followUpStateOf } from "#frontend/deliveries/expectations.ts";
import { type NotedDelivery, notesOn } from "#frontend/deliveries/notes.ts";
import { type InFlight, type LogPosition, type Station } from "#sdk/index.ts";
import { EventLink } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { OutboxEntryActions } from "../outboxes/entry-actions.tsx";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { type Tone } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

/** How one step of a journey is shown. */
export interface Step {
  readonly icon: LucideIcon;
  readonly tone: Tone;
  readonly title: ReactNode;
  readonly notes: readonly ReactNode[];
}

const DONE = { icon: Check, tone: "success" } as const;
const FAILED = { icon: X, tone: "danger" } as const;
const WAITING = { icon: Clock, tone: "info" } as const;

/** Describes a station. */
export function stepOf({ station, position }: Station): Step {
  const place = position && describePosition(position);
  switch (station.case) {
    case "recorded":
      return outboxStep(station.value);
    case "accepted":
      return {
        ...DONE,
        title: station.value.principal
          ? `Accepted from ${station.value.principal}`
          : "Written to the event log",
        notes: [place],
      };
    case "stored":
      return { ...DONE, title: "Stored", notes: [] };
    case "duplicate": {
      const { differs, firstEvent, firstTime } = station.value;
      const first = firstTime && (
        <>
          Its idempotency key belongs to{" "}
          <EventLink name={firstEvent} time={toJson(TimestampSchema, firstTime)} />
        </>
      );
      return differs
        ? {
            icon: Copy,
            tone: "warning",
            title: "Conflicting duplicate",
            notes: ["It differs from the stored event and was not stored.", first, place],
          }
        : { icon: Copy, tone: "neutral", title: "Duplicate ignored", notes: [first, place] };
    }
    case "deadLettered": {
      const { reason, detail, deadLetter } = station.value;
      const link = <Link href={href("/dead-letters", { name: deadLetter })}>View the dead letter</Link>;
      return { ...FAILED, title: "Dead-lettered", notes: [`${reason}: ${detail}`, link] };
    }
    case "replayed":
      return {
        icon: RotateCw,
        tone: "info",
        title: station.value.principal ? `Replayed by ${station.value.principal}` : "Replayed",
        notes: [station.value.cause, place],
      };
    case "dismissed":
      return {
        icon: Ban,
        tone: "neutral",
        title: station.value.principal ? `Dismissed by ${station.value.principal}` : "Dismissed",
        notes: ["The dead letter was resolved without a replay."],
      };
    case "erased":
      return {
        icon: Eraser,
        tone: "warning",
        title: station.value.principal ? `Erased by ${station.value.principal}` : "Erased",
        notes: [],
      };
    case "skipped": {
      const { kind, fromOffset, toOffset } = station.value;
      return {
        icon: Ban,
        tone: "warning",
        title: "Skipped by the persist worker",
        notes: [`${kind}: offsets ${fromOffset} to ${toOffset - 1n}`],
      };
    }
    case "expired":
      return {
        icon: Clock,
        tone: "neutral",
        title: "Stored, then expired",
        notes: [
          station.value.held
            ? "A copy is kept for its unfinished or failed deliveries."
            : "Retention has removed it.",
        ],
      };
    case "fannedOut":
      return {
        icon: Split,
        tone: "success",
        title: `Matched ${plural(station.value.deliveryCount, "subscription")}`,
        notes: [],
      };
    case "delivery": {
      const { name } = station.value;
      const link = <Link href={href("/subscriptions", { name })}>{subscriptionLabel(name)}</Link>;
      return deliveryStep(station.value, link);
    }
    case "unsuccessfulDelivery": {
      const { subscription: name } = station.value;
      const link = <Link href={href("/subscriptions", { name })}>{subscriptionLabel(name)}</Link>;
      return deliveryStep(station.value, link);
    }
    default:
      return {
        icon: Clock,
        tone: "neutral",
        title: "Unknown step",
        notes: ["Reload the page to update the console."],
      };
  }
}

/** Describes a record that is in the log and has not been consumed. */
export function inFlightStep({ position, highWater }: InFlight): Step {
  const ahead =
    position && highWater !== undefined && `${plural(position.offset - highWater, "record")} ahead of it`;
  return {
    ...WAITING,
    title: "Waiting to be stored",
    notes: [position && describePosition(position), ahead],
  };
}

function describePosition({ topic, partition, offset }: LogPosition): string {
  return `${topic} · partition ${partition} · offset ${offset}`;
}

function outboxStep({ entry, state, lastError }: Station_Recorded): Step {
  const link = (label: string) => <Link href={href("/outboxes", { name: entry })}>{label}</Link>;
  const actions = (
    <span className="row journey-actions">
      <OutboxEntryActions name={entry} size="small" />
    </span>
  );
  if (state === "POISONED")
    return {
      ...FAILED,
      title: "Poisoned in the outbox",
      notes: [lastError, link(entry), actions],
    };
  if (state === "PENDING")
    return { ...WAITING, title: "Waiting in the outbox", notes: [lastError, link(entry)] };
  return { ...DONE, title: "Recorded in the outbox", notes: [link(entry)] };
}

const DELIVERY_STATES = new Map<DeliveryState, readonly [string, Pick<Step, "icon" | "tone">]>([
  [DeliveryState.PENDING, ["Queued for", WAITING]],
  [DeliveryState.RETRYING, ["Retrying delivery to", { icon: RotateCw, tone: "warning" }]],
  [DeliveryState.DELIVERED, ["Delivered to", DONE]],
  [DeliveryState.FAILED, ["Failed to deliver to", FAILED]],
  [DeliveryState.CANCELLED, ["Cancelled for", { icon: Ban, tone: "neutral" }]],
  [DeliveryState.COALESCED, ["Replaced by a later event for", { icon: Copy, tone: "neutral" }]],
]);

const FOLLOW_UP_STATES = {
  "not checked yet": ["A follow-up is expected by", WAITING],
  overdue: ["The follow-up is overdue for", { icon: TriangleAlert, tone: "warning" }],
  "followed up": ["Followed up, as expected by", DONE],
} as const;

/** Describes a delivery to a receiver. */
export function deliveryStep(delivery: NotedDelivery, receiver: ReactNode): Step {
  const { state, failureReason, scheduleTime, postponeCount = 0 } = delivery;
  const followUp = followUpStateOf(delivery);
  const [verb, look] = followUp
    ? FOLLOW_UP_STATES[followUp]
    : scheduleTime
      ? ["Scheduled for", WAITING]
      : (DELIVERY_STATES.get(state) ?? ["Delivery to", WAITING]);
  const title = (
    <>
      {verb} {receiver}
    </>
  );
  const postponed = postponeCount > 0 && `Postponed ${plural(postponeCount, "time")}`;
  return { ...look, title, notes: [failureReason, timingOf(delivery), postponed, ...notesOn(delivery)] };
}

function timingOf({ deadlineTime, scheduleTime, nextAttemptTime, leased }: NotedDelivery): ReactNode {
  if (deadlineTime ?? scheduleTime)
    return (
      <>
        {deadlineTime ? "Deadline" : "Due"}: <Time value={deadlineTime ?? scheduleTime} />
      </>
    );
  return (
    nextAttemptTime && (
      <>
        {leased ? "Lease ends" : "Next attempt"}: <Time value={nextAttemptTime} relative />
      </>
    )
  );
}
