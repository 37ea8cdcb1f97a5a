import { countAffected } from "#core/retention/affected.ts";
import { allowedByBoth, listShortenings, type Unconfirmed } from "#core/retention/consent.ts";
import {
  type DeliveryPeriods,
  formatPeriods,
  hasShorterPeriod,
  longerPeriods,
} from "#core/retention/delivery-periods.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { describeRule, formatSettings } from "#core/retention/wording.ts";
import { type EventSearch } from "#core/store/search.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hasDeliveries, readConfirmedPeriods, savePeriods } from "#postgres/retention/confirmed-periods.ts";
import { adoptRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { listOutlastingChange } from "#postgres/retention/expectations.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

// A worker's side of consent. Two kinds of settings need it: the retention rule for events, and the periods for deliveries.
// Both go through the same steps, shown here with 13mo confirmed:
//
//   the worker has   the worker saves as confirmed   in force   reported
//   24mo             24mo                            24mo       nothing
//   13d, no events   13d                             13d        nothing
//   13d              nothing                         13mo       13d waits for `weir retention confirm` (commands/retention/)

/** How long a running worker leaves confirmed settings alone, so that their rollout has time to replace the worker. */
const ROLLOUT_MS = DAY_MS;

/** Compares some of a worker's settings with the confirmed ones. */
export interface Consent<Settings> {
  /**
   * Saves the settings as confirmed as far as they need no consent. Returns the settings in force, and whether those have
   * changed since the last call.
   */
  check(signal: AbortSignal): Promise<{ readonly inForce: Settings; readonly hasChanged: boolean }>;
  /** What waits for an operator's consent, as of the last check. Undefined if nothing does. */
  readonly unconfirmed: Unconfirmed | undefined;
}

/** What consent needs to know about one kind of settings. */
interface Subject<Settings> {
  /** The worker's settings. */
  readonly own: Settings;
  /** Equal settings give equal text. */
  format(settings: Settings): string;
  /** Reads the confirmed settings, and how long ago they were saved. */
  read(): Promise<{ readonly settings: Settings; readonly ageMs: number } | undefined>;
  /** Does nothing if the confirmed settings are no longer `previous`. */
  save(next: Settings, previous: Settings | undefined): Promise<unknown>;
  /** The settings that remove only what both the worker's and the confirmed ones allow. */
  limitBy(confirmed: Settings): Settings;
  /** Whether the worker's settings remove anything sooner than the confirmed ones. */
  isShorterThan(confirmed: Settings): boolean;
  /** Whether the installation has anything to which that applies. */
  wouldDoHarm(confirmed: Settings, signal: AbortSignal): Promise<boolean>;
  /** What the worker reports while its settings wait for consent. */
  describeWaiting(inForce: Settings): Unconfirmed;
}

/** Consent to the retention rule for events. `own` is the worker's rule. */
export function createRuleConsent(
  db: Database,
  events: Pick<EventSearch, "count">,
  own: RetentionRule,
  log: Logger,
): Consent<RetentionRule> {
  return createConsent(log, {
    own,
    format: formatSettings,
    async read() {
      const confirmed = await readConfirmedRule(db);
      return confirmed && { settings: confirmed.rule, ageMs: confirmed.ageMs };
    },
    save: (next, previous) => adoptRule(db, next, previous),
    limitBy: (confirmed) => allowedByBoth(confirmed, own, new Date()),
    isShorterThan: (confirmed) => listShortenings(confirmed, own, new Date()).length > 0,
    // Any stored event counts, however young, or 13d in place of 13mo would pass on an installation that is ten days old.
    async wouldDoHarm(confirmed, signal) {
      for (const shortening of listShortenings(confirmed, own, new Date())) {
        const { count, isExact } = await countAffected(events, shortening, { limit: 1, signal });
        if (count > 0 || !isExact) return true;
      }
      return (await listOutlastingChange({ db, events, signal }, confirmed, own)).length > 0;
    },
    describeWaiting: (inForce) => ({
      settings: { rule: own },
      message: `A worker has ${formatSettings(own)}, which ${describeRule(own)}. Until you confirm that, the worker ${describeRule(inForce)}.`,
    }),
  });
}

/** Consent to the periods for deliveries. `own` is the worker's periods. */
export function createPeriodConsent(
  db: Database,
  own: DeliveryPeriods,
  log: Logger,
): Consent<DeliveryPeriods> {
  return createConsent(log, {
    own,
    format: formatPeriods,
    async read() {
      const confirmed = await readConfirmedPeriods(db);
      return confirmed && { settings: confirmed.periods, ageMs: confirmed.ageMs };
    },
    save: (next, previous) => savePeriods(db, next, previous),
    limitBy: (confirmed) => longerPeriods(confirmed, own),
    isShorterThan: (confirmed) => hasShorterPeriod(own, confirmed),
    // Any delivery counts, because 30m in place of 30d does its harm only when a receiver is next down.
    wouldDoHarm: () => hasDeliveries(db),
    describeWaiting: (inForce) => ({
      settings: { periods: { expiryMs: own.expiryMs, failedMs: own.failedMs } },
      message: `A worker has ${formatPeriods(own)}, which drops deliveries sooner than before. Until you confirm that, the worker applies ${formatPeriods(inForce)}.`,
    }),
  });
}

function createConsent<Settings>(log: Logger, subject: Subject<Settings>): Consent<Settings> {
  const { own } = subject;
  let inForce: Settings | undefined;
  let unconfirmed: Unconfirmed | undefined;

  function isSame(first: Settings, second: Settings): boolean {
    return subject.format(first) === subject.format(second);
  }

  // A longer period must replace the confirmed one. If 7d stayed confirmed after a change to 13mo, a later 13d, typed by
  // mistake, would need no consent.
  async function adopt(confirmed: Settings, signal: AbortSignal): Promise<void> {
    const needsConsent = subject.isShorterThan(confirmed) && (await subject.wouldDoHarm(confirmed, signal));
    const next = needsConsent ? subject.limitBy(confirmed) : own;
    if (!isSame(next, confirmed)) await subject.save(next, confirmed);
  }

  /** A worker adopts its settings when it starts. Later it does so only if the confirmed ones have had time to roll out. */
  async function updateConfirmed(signal: AbortSignal): Promise<Settings> {
    const confirmed = await subject.read();
    const isFirstCheck = inForce === undefined;
    if (confirmed === undefined) await subject.save(own, undefined);
    else if (!isSame(confirmed.settings, own) && (isFirstCheck || confirmed.ageMs > ROLLOUT_MS))
      await adopt(confirmed.settings, signal);
    else return confirmed.settings;
    // Another process may have saved its settings first.
    return (await subject.read())!.settings;
  }

  return {
    get unconfirmed() {
      return unconfirmed;
    },
    async check(signal) {
      const confirmed = await updateConfirmed(signal);
      const previous = inForce;
      inForce = subject.limitBy(confirmed);
      const hasChanged = previous === undefined || !isSame(previous, inForce);
      unconfirmed = subject.isShorterThan(confirmed) ? subject.describeWaiting(inForce) : undefined;
      if (hasChanged && unconfirmed !== undefined)
        log.warn(`${unconfirmed.message} Correct the settings, or run: ${weirCommand("retention confirm")}`);
      return { inForce, hasChanged };
    },
  };
}
