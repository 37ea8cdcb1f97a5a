import { DAY_MS } from "../../lib/core/time-units.ts";
import { brand } from "../brand.ts";
import { checkNumber } from "../check-number.ts";
import { checkKeys } from "../checks.ts";
import { type TemporalTime, toTimestamp } from "../instant.ts";

const MAX_DELAY_MS = DAY_MS;
const MAX_POSTPONEMENT_MS = 90 * DAY_MS;

/**
 * A handler of `consume` throws this error to fail a delivery permanently. The delivery fails with the reason REJECTED,
 * and is not retried.
 */
export class RejectDelivery extends Error {
  static {
    brand(this, "RejectDelivery");
  }

  override readonly name = "RejectDelivery";
}

/** A handler of `consume` throws this error to choose the time of the retry. It uses an attempt, like any other error. */
export class RetryDelivery extends Error {
  static {
    brand(this, "RetryDelivery");
  }

  override readonly name = "RetryDelivery";
  /** The time until the retry. Undefined means the delay of the subscription's schedule. */
  readonly delayMs: number | undefined;

  /** Throws a RangeError unless `delayMs` is from 0 to 24 hours. */
  constructor(
    message: string,
    options: { readonly delayMs?: number | undefined; readonly cause?: unknown } = {},
  ) {
    super(message, options);
    checkKeys(options, ["delayMs", "cause"]);
    const { delayMs } = options;
    if (delayMs !== undefined) checkNumber("delayMs", delayMs, { min: 0, max: MAX_DELAY_MS });
    this.delayMs = delayMs;
  }
}

/**
 * A handler of `consume` throws this error to receive the event again later. A postponement uses no attempt, is not
 * logged, and does not count as a failure. In an ordered subscription, later events with the same key wait for the
 * postponed event. If the time is beyond the subscription's maximum age, the delivery expires at once.
 */
export class PostponeDelivery extends Error {
  static {
    brand(this, "PostponeDelivery");
  }

  override readonly name = "PostponeDelivery";
  /**
   * When the delivery is due again. Weir waits for at least a second. It schedules in milliseconds, so a Temporal time is
   * rounded up.
   */
  readonly until: Date;
  /**
   * The delay that was passed to the constructor, if any. Weir measures it with its own clock, so `until` is then only
   * an estimate.
   */
  readonly delayMs: number | undefined;
  /**
   * Whether the postponement applies to every event of a batch, which is useful after a rate limit error (HTTP 429).
   * The batch is then not split.
   */
  readonly wholeBatch: boolean;

  /**
   * Throws a TypeError unless it gets exactly one of `until` and `delayMs`. Throws a RangeError if the time is more
   * than 90 days away.
   */
  constructor(
    options: (
      | { readonly until: Date | TemporalTime; readonly delayMs?: undefined }
      | { readonly delayMs: number; readonly until?: undefined }
    ) & { readonly wholeBatch?: boolean | undefined },
  ) {
    super("The handler postponed the delivery.");
    const { until, delayMs } = { ...options } as { until?: unknown; delayMs?: unknown };
    const time =
      delayMs === undefined
        ? roundUpToMs(until)
        : typeof delayMs === "number" && until === undefined
          ? Date.now() + delayMs
          : undefined;
    if (time === undefined || Number.isNaN(time))
      throw new TypeError(
        "PostponeDelivery takes either { until } with a valid Date, Temporal.Instant or ZonedDateTime, or { delayMs } with a number.",
      );
    checkKeys(options, ["until", "delayMs", "wholeBatch"]);
    const { wholeBatch = false } = options;
    if (typeof wholeBatch !== "boolean") throw new TypeError("wholeBatch must be true or false");
    this.wholeBatch = wholeBatch;
    if (time > Date.now() + MAX_POSTPONEMENT_MS)
      throw new RangeError("A delivery can be postponed by at most 90 days.");
    this.until = new Date(Math.max(time, 0));
    this.delayMs = typeof delayMs === "number" ? Math.max(delayMs, 0) : undefined;
  }
}

/** Rounding down could bring a delivery back before its time. Undefined if the value is not a valid time. */
function roundUpToMs(until: unknown): number | undefined {
  const time = toTimestamp(until);
  return time && Number(time.seconds) * 1_000 + Math.ceil(time.nanos / 1_000_000);
}

/** Whether a handler's result is one of the errors that say what becomes of its delivery. */
export function isDeliveryOutcome(value: unknown): value is Error {
  return (
    value instanceof PostponeDelivery || value instanceof RetryDelivery || value instanceof RejectDelivery
  );
}

/** Whether a handler's result postpones every event of its call. */
export function isWholeBatchPostponement(value: unknown): value is PostponeDelivery {
  return value instanceof PostponeDelivery && value.wholeBatch;
}

/** Rejects events that are marked as handled although their handler has failed, because a retry would skip their work. */
export class MarkedWithoutWork extends RejectDelivery {
  static {
    brand(this, "MarkedWithoutWork");
  }

  constructor(mistake: string, options?: ErrorOptions) {
    super(
      `The event may be marked as handled although its work is not done: ${mistake} ` +
        "If the work is missing, delete the event's row from weir.handled, and then retry the delivery.",
      options,
    );
  }
}

/** Gives a delivery back without using an attempt. It is not public, because a handler that always threw it would loop. */
export class ReleaseDelivery extends Error {
  static {
    brand(this, "ReleaseDelivery");
  }
}
