import { formatBytes } from "#core/byte-size.ts";
import { describeDropCount } from "#core/deliveries/drop-limit.ts";
import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { countAffected } from "#core/retention/affected.ts";
import { listShortenings, type Shortening } from "#core/retention/consent.ts";
import { type DeliveryPeriods, formatPeriods, hasShorterPeriod } from "#core/retention/delivery-periods.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { covers, filterOfPattern } from "#core/retention/sources.ts";
import { describeAge, describeRule, formatSettings } from "#core/retention/wording.ts";
import { subtractAge } from "#core/store/age.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { type Database } from "#postgres/db/pool.ts";
import { countUnsuccessfulOlderThan, countWaitingLongerThan } from "#postgres/deliveries/drop-counts.ts";
import { readConfirmedPeriods, savePeriods } from "#postgres/retention/confirmed-periods.ts";
import { confirmRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { hasExpiredWhole, listShortParts, type ShortPart } from "#postgres/retention/short-parts.ts";
import { OperatorError } from "#runtime/service.ts";

import { type Only, parseOnly } from "./only.ts";

type Events = Pick<EventReader, "count" | "usage">;

/** One run of `weir retention confirm`. */
export interface Confirmation {
  readonly db: Database;
  readonly events: Events;
  /** The settings to confirm. */
  readonly own: RetentionRule;
  /** The settings for deliveries to confirm. */
  readonly ownPeriods: DeliveryPeriods;
  /** If given, the only settings that may be confirmed, as words of the form NAME=VALUE. */
  readonly only?: string | undefined;
  readonly say: (text: string) => void;
  /** Rejects unless the operator agrees. */
  readonly ask: (question: string) => Promise<void>;
}

const MAX_COUNTED = 10_000_000;

/**
 * Shows what the settings would remove beyond the confirmed rule, and makes them the confirmed rule if the operator agrees.
 *
 * @throws OperatorError if they need consent and were not confirmed.
 */
export async function confirmRetention(confirmation: Confirmation): Promise<void> {
  const { say, only, ask } = confirmation;
  const changes = [await showEventChange(confirmation), await showDeliveryChange(confirmation)].filter(
    (change) => change !== undefined,
  );
  if (changes.length === 0)
    return say(
      "\nThese settings need no consent. If the workers have others, run this again with the workers' settings.",
    );
  if (only !== undefined && !changes.every((change) => change.isIn(parseOnly(only))))
    throw new OperatorError(
      `Nothing was changed, because these are not the settings that --only allows: ${only}`,
    );
  await ask("Confirm these settings?");
  for (const change of changes) await change.save();
  say(
    "\nConfirmed. Workers that have these settings apply them within a minute. Restart any others with them within a day.",
  );
}

/** Settings that need consent. */
interface Change {
  /** Whether --only names them. */
  isIn(only: Only): boolean;
  save(): Promise<void>;
}

async function showEventChange({ db, events, own, say }: Confirmation): Promise<Change | undefined> {
  const settings = formatSettings(own);
  const confirmed = (await readConfirmedRule(db))?.rule ?? own;
  say(`Settings: ${settings || "no retention"}`);
  say(`With these settings, Weir ${describeRule(own)}.`);
  const shortenings = listShortenings(confirmed, own, new Date());
  if (shortenings.length === 0) return undefined;
  say(`With the confirmed settings, it ${describeRule(confirmed)}.\n`);
  for (const shortening of shortenings) {
    const { pattern } = shortening;
    if (pattern === undefined) say(await describeLongEffect(events, shortening));
    else say(await describeShortEffect(db, events, shortening, pattern));
  }
  return {
    isIn: (only) => only.namesRule(own),
    save: () => confirmRule(db, own),
  };
}

async function showDeliveryChange({ db, ownPeriods: own, say }: Confirmation): Promise<Change | undefined> {
  const confirmed = (await readConfirmedPeriods(db))?.periods ?? own;
  if (!hasShorterPeriod(own, confirmed)) return undefined;
  say(`\nSettings for deliveries: ${formatPeriods(own)}`);
  say(`Confirmed so far: ${formatPeriods(confirmed)}`);
  if (own.expiryMs < confirmed.expiryMs) {
    const waiting = describeDropCount(await countWaitingLongerThan(db, own.expiryMs));
    say(`Waiting that long already, and can fail as EXPIRED: ${waiting}.`);
  }
  if (own.failedMs < confirmed.failedMs) {
    const ended = describeDropCount(
      await countUnsuccessfulOlderThan(db, own.failedMs),
      "failed or cancelled",
    );
    say(`That old already, and would be deleted: ${ended}.`);
  }
  return {
    isIn: (only) => only.namesPeriods(own),
    async save() {
      if (await savePeriods(db, own, confirmed)) return;
      throw new OperatorError("The confirmed settings for deliveries have just changed. Run this again.");
    },
  };
}

async function describeLongEffect(events: Events, shortening: Shortening): Promise<string> {
  const { age, drop } = shortening;
  const cutoff = periodOfSize(subtractAge(new Date(), age).getTime(), "day").from;
  const thatOld = await describeAmount(events, shortening, timeIs("<", BigInt(cutoff) * 1_000n));
  return (
    `Weir would ${drop ? "delete every event for good" : "detach every event"} after ${describeAge(age)}. ` +
    `Stored events that are that old already: ${thatOld}. ` +
    "Each goes as soon as its whole table partition is that old, which can take up to a month."
  );
}

async function describeShortEffect(
  db: Database,
  events: Events,
  shortening: Shortening,
  pattern: string,
): Promise<string> {
  const effect =
    `Weir would delete the new events of ${pattern} for good after ${describeAge(shortening.age)}. ` +
    `Stored events of ${pattern}: ${await describeAmount(events, shortening)}.`;
  // A part goes on taking its sources' events after they have left the setting, until its table partition ends.
  const parts = (await listShortParts(db)).filter(
    (part) => covers(pattern, part.pattern) && !hasExpiredWhole(part),
  );
  const inParts = joinFilters("or", parts.map(filterOfPart));
  if (inParts === undefined) return `${effect} Those keep the long retention.`;
  return (
    `${effect} Weir would delete ${await describeAmount(events, shortening, inParts)} of them at that age too, ` +
    "because they are in the tables of a short retention. The others keep the long retention."
  );
}

function filterOfPart({ pattern, from, before }: ShortPart): Filter {
  const times = [timeIs(">=", BigInt(from) * 1_000n), timeIs("<", BigInt(before) * 1_000n)];
  return { kind: "and", of: [filterOfPattern(pattern), ...times] };
}

async function describeAmount(events: Events, shortening: Shortening, among?: Filter): Promise<string> {
  const { count, isExact } = await countAffected(events, shortening, { limit: MAX_COUNTED, among });
  const { bytesPerEvent } = await events.usage();
  const size = count === 0 ? "" : ` (about ${formatBytes(count * bytesPerEvent)})`;
  return `${count.toLocaleString("en")}${isExact ? "" : " or more"}${size}`;
}
