import {
  type DeliveryPeriods,
  formatPeriods,
  hasShorterPeriod,
  longerPeriods,
} from "#core/retention/delivery-periods.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hasDeliveries, readConfirmedPeriods, savePeriods } from "#postgres/retention/confirmed-periods.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

import { ROLLOUT_MS } from "../retention/rollout.ts";

/** Compares a worker's periods for deliveries with the confirmed ones. */
export interface PeriodConsent {
  /** Saves the worker's periods as confirmed as far as they need no consent, and returns the periods in force. */
  check(): Promise<DeliveryPeriods>;
  /** What waits for an operator's consent, as of the last check. Undefined if nothing does. */
  readonly unconfirmed: string | undefined;
}

/** See {@link PeriodConsent}. `own` is the worker's settings. */
export function createPeriodConsent(db: Database, own: DeliveryPeriods, log: Logger): PeriodConsent {
  let isFirstCheck = true;
  let unconfirmed: string | undefined;

  // Any delivery counts, because 30m in place of 30d does its harm only when a receiver is next down. A longer period replaces
  // the confirmed one, so that a later mistake is compared with it.
  async function adoptSettings(confirmed: DeliveryPeriods | undefined): Promise<void> {
    const waitsForConsent =
      confirmed !== undefined && hasShorterPeriod(own, confirmed) && (await hasDeliveries(db));
    const next = waitsForConsent ? longerPeriods(confirmed, own) : own;
    if (confirmed === undefined || formatPeriods(next) !== formatPeriods(confirmed))
      await savePeriods(db, next, confirmed);
  }

  return {
    get unconfirmed() {
      return unconfirmed;
    },
    async check() {
      let confirmed = await readConfirmedPeriods(db);
      const differs = confirmed !== undefined && formatPeriods(confirmed.periods) !== formatPeriods(own);
      if (confirmed === undefined || (differs && (isFirstCheck || confirmed.ageMs > ROLLOUT_MS))) {
        await adoptSettings(confirmed?.periods);
        confirmed = await readConfirmedPeriods(db);
      }
      isFirstCheck = false;
      const inForce = longerPeriods(confirmed!.periods, own);
      const previous = unconfirmed;
      unconfirmed = hasShorterPeriod(own, inForce)
        ? `A worker has ${formatPeriods(own)}, which drops deliveries sooner than before. Until you confirm that, the worker applies ${formatPeriods(inForce)}.`
        : undefined;
      if (unconfirmed !== undefined && unconfirmed !== previous)
        log.warn(`${unconfirmed} Correct the settings, or run: ${weirCommand("retention confirm")}`);
      return inForce;
    },
  };
}
