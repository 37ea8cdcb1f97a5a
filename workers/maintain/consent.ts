import { allowedByBoth, listShortenings } from "#core/retention/consent.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { describeRule, formatSettings } from "#core/retention/wording.ts";
import { type EventSearch } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";
import { adoptRule, type ConfirmedRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

import { countAffected } from "../retention/affected.ts";
import { ROLLOUT_MS } from "../retention/rollout.ts";

/** Compares a worker's retention settings with the confirmed rule. */
export interface Consent {
  /**
   * Saves the settings as the confirmed rule as far as they need no consent, and resolves to whether the rule in force has
   * changed since the last call.
   */
  check(signal: AbortSignal): Promise<boolean>;
  /** What waits for an operator's consent, as of the last check. Undefined if nothing does. */
  readonly unconfirmed: string | undefined;
}

/** Options for {@link createConsent}. */
export interface ConsentOptions {
  readonly db: Database;
  readonly events: Pick<EventSearch, "count">;
  readonly log: Logger;
  /** The worker's settings. */
  readonly own: RetentionRule;
}

/** See {@link Consent}. */
export function createConsent({ db, events, log, own }: ConsentOptions): Consent {
  let inForce: RetentionRule | undefined;
  let unconfirmed: string | undefined;

  // Any stored event counts, however young, or 13d in place of 13mo would pass on an installation that is ten days old.
  async function needsConsent(confirmed: RetentionRule, signal: AbortSignal): Promise<boolean> {
    for (const shortening of listShortenings(confirmed, own, new Date())) {
      const { count, isExact } = await countAffected(events, shortening, { limit: 1, signal });
      if (count > 0 || !isExact) return true;
    }
    return false;
  }

  // A longer period must replace the confirmed one. If 7d stayed confirmed after a change to 13mo, a later 13d, typed by
  // mistake, would need no consent.
  async function adoptSettings(confirmed: RetentionRule | undefined, signal: AbortSignal): Promise<void> {
    if (confirmed === undefined) return adoptRule(db, own, undefined);
    const waitsForConsent = await needsConsent(confirmed, signal);
    const next = waitsForConsent ? allowedByBoth(confirmed, own, new Date()) : own;
    if (!isSameRule(next, confirmed)) await adoptRule(db, next, confirmed);
  }

  /** A worker saves its settings when it starts. Later it does so only if the confirmed rule has had time to roll out. */
  function shouldAdopt(confirmed: ConfirmedRule | undefined): boolean {
    if (confirmed === undefined) return true;
    if (isSameRule(confirmed.rule, own)) return false;
    const isFirstCheck = inForce === undefined;
    return isFirstCheck || confirmed.ageMs > ROLLOUT_MS;
  }

  return {
    get unconfirmed() {
      return unconfirmed;
    },
    async check(signal) {
      let confirmed = await readConfirmedRule(db);
      if (shouldAdopt(confirmed)) {
        await adoptSettings(confirmed?.rule, signal);
        confirmed = await readConfirmedRule(db);
      }
      const previous = inForce;
      inForce = allowedByBoth(confirmed!.rule, own, new Date());
      const hasChanged = previous === undefined || !isSameRule(previous, inForce);
      const isConfirmed = listShortenings(confirmed!.rule, own, new Date()).length === 0;
      unconfirmed = isConfirmed
        ? undefined
        : `A worker has ${formatSettings(own)}, which ${describeRule(own)}. Until you confirm that, the worker ${describeRule(inForce)}.`;
      if (hasChanged && !isConfirmed)
        log.warn(`${unconfirmed} Correct the settings, or run: ${weirCommand("retention confirm")}`);
      return hasChanged;
    },
  };
}

function isSameRule(first: RetentionRule, second: RetentionRule): boolean {
  return formatSettings(first) === formatSettings(second);
}
