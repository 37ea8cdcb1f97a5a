import { DAY_MS, HOUR_MS } from "../time-units.ts";

// A mistyped setting must not drop deliveries, so a worker applies the longer of each confirmed period and its own.

/** How long deliveries that have not succeeded are kept, in milliseconds. */
export interface DeliveryPeriods {
  /** A delivery fails as EXPIRED after this long in the backlog. */
  readonly expiryMs: number;
  /** Also applies to cancelled deliveries. */
  readonly failedMs: number;
}

const UNITS = [
  ["d", DAY_MS],
  ["h", HOUR_MS],
  ["m", 60_000],
  ["s", 1_000],
] as const;

/** Returns the periods that drop only what both allow. */
export function longerPeriods(first: DeliveryPeriods, second: DeliveryPeriods): DeliveryPeriods {
  return {
    expiryMs: Math.max(first.expiryMs, second.expiryMs),
    failedMs: Math.max(first.failedMs, second.failedMs),
  };
}

/** Whether either period of `own` is shorter than the confirmed one. */
export function hasShorterPeriod(own: DeliveryPeriods, confirmed: DeliveryPeriods): boolean {
  return own.expiryMs < confirmed.expiryMs || own.failedMs < confirmed.failedMs;
}

/** The periods as settings, such as "WEIR_DELIVERY_EXPIRY=30d WEIR_DELIVERY_RETENTION_FAILED=12h". */
export function formatPeriods({ expiryMs, failedMs }: DeliveryPeriods): string {
  return `WEIR_DELIVERY_EXPIRY=${formatMs(expiryMs)} WEIR_DELIVERY_RETENTION_FAILED=${formatMs(failedMs)}`;
}

function formatMs(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms % each === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}
