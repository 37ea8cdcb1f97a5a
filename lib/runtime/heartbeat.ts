// Heartbeats are written on the same multiples of the clock, and without waiting for the disk. PostgreSQL then flushes those
// of all roles and workers together, with one fsync.

/** The time between two heartbeats of a group's member. */
export const HEARTBEAT_MS = 3_000;

/** A timer can fire a moment before the clock reaches its time. */
const EARLY_MS = 20;

/** Numbers the multiples of `periodMs` on the clock. A heartbeat is due when this has changed. */
export function currentBeat(periodMs: number): number {
  return Math.floor((Date.now() + EARLY_MS) / periodMs);
}

/** The time until {@link currentBeat} changes. */
export function untilNextBeat(periodMs: number): number {
  return (currentBeat(periodMs) + 1) * periodMs - Date.now();
}
