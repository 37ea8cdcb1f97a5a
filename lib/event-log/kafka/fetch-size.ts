import { MEMBERSHIP } from "./adapter.ts";

const THROTTLED_BYTES = 16_384;

/**
 * Returns the size limit of the next fetch from a broker. A broker answers a fetch that would exceed the client's quota
 * with no records at all, so a consumer that always asked for the maximum might never get any. The limit therefore drops
 * after a throttled fetch, and doubles after any other.
 */
export function nextFetchBytes(lastBytes: number, throttleMs: number): number {
  return throttleMs > 0 ? THROTTLED_BYTES : Math.min(2 * lastBytes, MEMBERSHIP.fetchBytes);
}
