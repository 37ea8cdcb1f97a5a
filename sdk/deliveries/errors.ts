import { brand } from "../brand.ts";
import { checkKeys } from "../check-keys.ts";

const MAX_DELAY_MS = 24 * 3_600_000;

/** A handler of `consume` throws this to give up. The delivery fails with the reason REJECTED, and is not retried. */
export class RejectDelivery extends Error {
  static {
    brand(this, "RejectDelivery");
  }

  override readonly name = "RejectDelivery";
}

/** A handler of `consume` throws this to choose the time of the retry. It uses an attempt, like any other error. */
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
    if (delayMs !== undefined && !(Number.isFinite(delayMs) && delayMs >= 0 && delayMs <= MAX_DELAY_MS))
      throw new RangeError(`delayMs must be a number from 0 to ${MAX_DELAY_MS} (24 hours), not ${delayMs}`);
    this.delayMs = delayMs;
  }
}

/** Gives a delivery back without using an attempt. It is not public, because a handler that always threw it would loop. */
export class ReleaseDelivery extends Error {}
