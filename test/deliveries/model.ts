import { afterAttempt, type DeliveryProgress } from "#core/deliveries/delivery.ts";
import { classifyResponse } from "#core/deliveries/http-outcome.ts";
import { DEFAULT_RETRY_DELAYS_MS } from "#core/subscriptions/subscription.ts";

import { createEndpointHealth } from "../../workers/deliveries/endpoint-health.ts";

// One webhook in simulated time. Every decision about a response comes from the real rules. Only the queue and the
// endpoint are modelled.

export const SETTINGS = {
  probeDelayMs: 30_000,
  maxProbeDelayMs: 300_000,
  disableAfterMs: 432_000_000,
} as const;
export const RESPONSE_MS = 20;
export const TIMEOUT_MS = 15_000;
const MAX_IN_FLIGHT = 50;

/** How the endpoint answers. */
export type Answer = "ok" | "error" | "timeout" | "throttle";

export interface ModelEvent {
  /** When it is stored. */
  readonly at: number;
  /** The answer that it gets outside an outage. */
  readonly answer: Answer;
  /** Its partition key, if the subscription is ordered. */
  readonly key?: number | undefined;
}

export interface Scenario {
  readonly events: readonly ModelEvent[];
  /** Periods in which every request gets the same answer. */
  readonly outages?: readonly { readonly from: number; readonly to: number; readonly answer: Answer }[];
  readonly delaysMs?: readonly number[];
  readonly random: () => number;
}

export interface ModelDelivery extends ModelEvent, DeliveryProgress {
  readonly position: bigint;
  readonly stored: { readonly principal: string };
  /** Undefined once it has finished. */
  dueAt: number | undefined;
  endedAt?: number;
}

export interface Request {
  readonly delivery: ModelDelivery;
  readonly at: number;
  readonly endsAt: number;
  readonly answer: Answer;
  readonly probe: boolean;
}

export interface History {
  readonly deliveries: readonly ModelDelivery[];
  readonly requests: readonly Request[];
  readonly hasOpened: boolean;
  readonly disabledAt: number | undefined;
}

const RESPONSES = {
  ok: { status: 200 },
  error: { status: 500 },
  timeout: { status: undefined },
  throttle: { status: 503, retryAfter: "0" },
};

/** Runs a scenario until every delivery has finished or the subscription is disabled. */
export function simulate({
  events,
  outages = [],
  delaysMs = DEFAULT_RETRY_DELAYS_MS,
  random,
}: Scenario): History {
  let now = 0;
  const health = createEndpointHealth(null, SETTINGS, () => now);
  const deliveries = events
    .toSorted((a, b) => a.at - b.at)
    .map((event, index): ModelDelivery => ({
      ...event,
      position: BigInt(index + 1),
      stored: { principal: "alice" },
      state: "PENDING",
      attemptCount: 0,
      scheduleStart: 0,
      dueAt: event.at,
    }));
  const arriving = deliveries.toReversed();
  const queue = new Set<ModelDelivery>();
  const inFlight = new Map<ModelDelivery, Request>();
  const requests: Request[] = [];
  let hasOpened = false;

  /** The deliveries that wait for nothing but their time, oldest first. */
  function waiting(): ModelDelivery[] {
    const keys = new Set<number>();
    return [...queue].filter((delivery) => {
      const isBlocked = delivery.key !== undefined && keys.has(delivery.key);
      if (delivery.key !== undefined) keys.add(delivery.key);
      return !isBlocked && !inFlight.has(delivery);
    });
  }

  function choose(due: readonly ModelDelivery[]): readonly ModelDelivery[] {
    const { state, holdUntil = 0, retriesHeldUntil = 0 } = health.circuit;
    if (now < holdUntil) return [];
    const longestDue = due.toSorted((a, b) => a.dueAt! - b.dueAt!);
    if (state === "CLOSED") return longestDue.slice(0, MAX_IN_FLIGHT - inFlight.size);
    if (inFlight.size > 0) return [];
    const newest = due.findLast((delivery) => delivery.state === "PENDING");
    return newest ? [newest] : longestDue.slice(0, now < retriesHeldUntil ? 0 : 1);
  }

  function send(delivery: ModelDelivery): void {
    const { answer } = outages.find(({ from, to }) => from <= now && now < to) ?? delivery;
    const endsAt = now + (answer === "timeout" ? TIMEOUT_MS : Math.ceil(random() * RESPONSE_MS));
    const request = { delivery, at: now, endsAt, answer, probe: health.circuit.state !== "CLOSED" };
    inFlight.set(delivery, request);
    requests.push(request);
  }

  function end({ delivery, answer, probe }: Request): void {
    inFlight.delete(delivery);
    const { outcome, retryAfterMs } = classifyResponse(RESPONSES[answer], [], now);
    const attempt = { time: 0n, durationMs: 0, outcome, httpStatus: RESPONSES[answer].status, probe };
    health.observe(delivery, attempt, retryAfterMs);
    hasOpened ||= health.circuit.state === "OPEN";
    const { delayMs, ...next } = afterAttempt(delivery, attempt, { delaysMs }, retryAfterMs, random);
    Object.assign(
      delivery,
      next,
      delayMs === undefined ? { dueAt: undefined, endedAt: now } : { dueAt: now + delayMs },
    );
    if (delayMs === undefined) queue.delete(delivery);
  }

  while (now < Infinity) {
    while (arriving.at(-1)?.at === now) queue.add(arriving.pop()!);
    for (const request of inFlight.values()) if (request.endsAt === now) end(request);
    if (health.disable !== undefined) return { deliveries, requests, hasOpened, disabledAt: now };
    const unblocked = waiting();
    choose(unblocked.filter(({ dueAt }) => dueAt! <= now)).forEach(send);
    const times = [
      arriving.at(-1)?.at,
      health.circuit.holdUntil,
      health.circuit.retriesHeldUntil,
      ...unblocked.map(({ dueAt }) => dueAt),
      ...[...inFlight.values()].map(({ endsAt }) => endsAt),
    ];
    now = Math.min(...times.map((time = 0) => (time > now ? time : Infinity)));
  }
  return { deliveries, requests, hasOpened, disabledAt: undefined };
}
