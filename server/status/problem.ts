import { HOUR_MS } from "#core/time-units.ts";

/** Work that has waited this long, with no progress meanwhile, has stopped. It outlasts a rebalance and a lease. */
export const STOPPED_AFTER_MS = 60_000;

/** Such as "90 s", "5 min" or "3 h". */
export function formatWait(ms: number): string {
  if (ms < 120_000) return `${Math.floor(ms / 1_000)} s`;
  return ms < 7_200_000 ? `${Math.floor(ms / 60_000)} min` : `${Math.floor(ms / HOUR_MS)} h`;
}

/** The time so many milliseconds ago, in microseconds since 1970. */
export function ago(ms: number): bigint {
  return BigInt(Math.round(Date.now() - ms)) * 1_000n;
}

/** A time in microseconds since 1970, in RFC 3339. */
export function formatTime(micros: bigint): string {
  return new Date(Number(micros / 1_000n)).toISOString();
}
