import { timestampDate } from "@bufbuild/protobuf/wkt";

import { type Attempt, type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type ChainEvent, type GetEventChainResponse } from "#gen/weir/v1/search_pb.ts";
import { followUpStateOf } from "../deliveries/expectations.ts";

// How the CLI and the console describe a chain.

/** A delivery of one event in a chain. */
export interface ChainDelivery {
  /** The delivery's name, or its subscription's if retention has removed it. */
  readonly name: string;
  /** Such as "to mail: failed, SMTP 550". It can have any character that a receiver sent. */
  readonly text: string;
  readonly progress: "done" | "scheduled" | "waiting" | "stopped";
  /** Absent if retention has removed it. */
  readonly delivery?: Delivery;
}

const STATES: Partial<Record<DeliveryState, readonly [string, ChainDelivery["progress"]]>> = {
  [DeliveryState.PENDING]: ["pending", "waiting"],
  [DeliveryState.RETRYING]: ["retrying", "waiting"],
  [DeliveryState.DELIVERED]: ["delivered", "done"],
  [DeliveryState.COALESCED]: ["coalesced", "done"],
  [DeliveryState.FAILED]: ["failed", "stopped"],
  [DeliveryState.CANCELLED]: ["cancelled", "stopped"],
};

const FOLLOW_UPS = {
  "followed up": "done",
  overdue: "stopped",
  "not checked yet": "scheduled",
} as const;

/** Whether a chain says more than the event's journey. */
export function hasLinks({ events, notes, truncated }: GetEventChainResponse): boolean {
  return events.length > 1 || (notes.length > 0 && !truncated);
}

/** Describes the deliveries of an event, including those that retention has removed. */
export function deliveriesIn({ deliveries, unsuccessfulDeliveries }: ChainEvent): ChainDelivery[] {
  return [
    ...unsuccessfulDeliveries.map((each) => describe(each.subscription, each.state, each.failureReason)),
    ...deliveries.map((delivery): ChainDelivery => {
      const { name, state, failureReason, attempts, scheduleTime } = delivery;
      const followUp = followUpStateOf(delivery);
      if (followUp)
        return {
          name,
          text: `for ${receiverOf(name)}: ${followUp}`,
          progress: FOLLOW_UPS[followUp],
          delivery,
        };
      if (scheduleTime) {
        const text = `to ${receiverOf(name)}: scheduled for ${timestampDate(scheduleTime).toISOString()}`;
        return { name, text, progress: "scheduled", delivery };
      }
      const why =
        state === DeliveryState.CANCELLED ? failureReason : errorOf(attempts.at(-1)) || failureReason;
      return { ...describe(name, state, why), delivery };
    }),
  ];
}

/** Where a chain has stopped, and then where it waits, as in "Stopped at invoice.created, to mail: failed, SMTP 550". */
export function stopsOf({ events }: GetEventChainResponse): ChainDelivery[] {
  const list = (progress: ChainDelivery["progress"], label: string): ChainDelivery[] =>
    events.flatMap((each) =>
      deliveriesIn(each)
        .filter((delivery) => delivery.progress === progress)
        .map((delivery) => ({
          ...delivery,
          text: `${label} ${each.event?.cloudEvent?.type}, ${delivery.text}`,
        })),
    );
  return [...list("stopped", "Stopped at"), ...list("waiting", "Waiting at")];
}

function describe(name: string, state: DeliveryState, why: string): ChainDelivery {
  const [word, progress] = STATES[state] ?? ["unknown", "waiting"];
  const hasFailed = progress === "stopped" || state === DeliveryState.RETRYING;
  const text = `to ${receiverOf(name)}: ${word}${hasFailed && why !== "" && why !== "CANCELLED" ? `, ${why}` : ""}`;
  return { name, text, progress };
}

function receiverOf(name: string): string {
  return name.replace(/^(?:tenants\/([^/]+\/))?subscriptions\/([^/]+).*/, "$1$2");
}

function errorOf(attempt: Attempt | undefined): string {
  if (attempt === undefined) return "";
  const { httpStatus, error, responsePreview } = attempt;
  // The SDKs put an error's class before its message, and these three add nothing to the state.
  const message = error.replace(/^(Error|RejectDelivery|RetryDelivery): /, "");
  const text = httpStatus === 0 ? message : `HTTP ${httpStatus} ${responsePreview}`;
  return text.replaceAll(/\s+/g, " ").trim();
}
