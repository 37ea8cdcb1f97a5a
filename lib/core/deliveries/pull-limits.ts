import { type PullDestination } from "../subscriptions/subscription.ts";

// How many deliveries a pull subscription's limits allow. The rate is a token bucket that is stored as one time (the generic
// cell rate algorithm): at 100 a second, each lease moves `nextLeaseAt` on by 10 ms, and none is granted before that time.

/** The limits that all consumers of a subscription share. */
export type PullLimits = Pick<PullDestination, "maxPerSecond" | "maxInFlight" | "maxInFlightPerGroup">;

/** How much of its limits a subscription has used. Times are in microseconds since 1970. */
export interface Usage {
  readonly now: number;
  /** The number of leased deliveries. */
  readonly inFlight: number;
  /** When the rate allows the next lease. */
  readonly nextLeaseAt: number;
}

/** An unused rate is saved up for this long, so that the time between two pulls is not lost. */
export const SAVED_MS = 100;

/** Whether a subscription has any limit. */
export function hasLimits(limits: PullLimits): boolean {
  return limits.maxPerSecond !== undefined || limitsInFlight(limits);
}

/** Whether deliveries may be waiting for a lease to end. */
export function limitsInFlight({ maxInFlight, maxInFlightPerGroup }: PullLimits): boolean {
  return maxInFlight !== undefined || maxInFlightPerGroup !== undefined;
}

/** The most deliveries that one pull can ever get. */
export function largestPull({ maxPerSecond = Infinity, maxInFlight = Infinity }: PullLimits): number {
  return Math.min(maxInFlight, savedLeases(maxPerSecond) + 1);
}

/** How many deliveries may be leased now, whatever their groups. */
export function allowedCount({ maxPerSecond, maxInFlight = Infinity }: PullLimits, usage: Usage): number {
  const byRate =
    maxPerSecond === undefined
      ? Infinity
      : Math.floor((usage.now - firstUnusedAt(maxPerSecond, usage)) / intervalOf(maxPerSecond)) + 1;
  return Math.max(0, Math.min(byRate, maxInFlight - usage.inFlight));
}

/** The usage once `count` more deliveries are leased. */
export function afterLeasing({ maxPerSecond }: PullLimits, usage: Usage, count: number): Usage {
  const { now, inFlight } = usage;
  const nextLeaseAt =
    maxPerSecond === undefined ? now : firstUnusedAt(maxPerSecond, usage) + count * intervalOf(maxPerSecond);
  return { now, inFlight: inFlight + count, nextLeaseAt };
}

function firstUnusedAt(maxPerSecond: number, { now, nextLeaseAt }: Usage): number {
  const earliest = now - savedLeases(maxPerSecond) * intervalOf(maxPerSecond);
  // Even the lowest rate allows a lease within a second, so a later time was stored before the clock was set back.
  return nextLeaseAt > now + intervalOf(1) ? earliest : Math.max(nextLeaseAt, earliest);
}

/** Only whole leases are saved, so that a limit of one a second never allows two within a second. */
function savedLeases(maxPerSecond: number): number {
  return Math.floor((maxPerSecond * SAVED_MS) / 1_000);
}

function intervalOf(maxPerSecond: number): number {
  return Math.ceil(1_000_000 / maxPerSecond);
}
