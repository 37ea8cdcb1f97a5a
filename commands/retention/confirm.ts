import { formatBytes } from "#core/byte-size.ts";
import { describeDropCount } from "#core/deliveries/drop-limit.ts";
import { formatMillis } from "#core/duration.ts";
import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { countAffected } from "#core/retention/affected.ts";
import { listShortenings, type RetentionSettings, type Shortening } from "#core/retention/consent.ts";
import { type DeliveryPeriods, formatPeriods } from "#core/retention/delivery-periods.ts";
import { type ShortPart } from "#core/retention/parts.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { covers, filterOfPattern } from "#core/retention/sources.ts";
import { describeAge, describeRule, EXPECTATION_REMEDY, formatSettings } from "#core/retention/wording.ts";
import { subtractAge } from "#core/store/age.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { countUnsuccessfulOlderThan, countWaitingLongerThan } from "#postgres/deliveries/drop-counts.ts";
import { savePeriods } from "#postgres/retention/confirmed-periods.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";
import { listOutlastingChange } from "#postgres/retention/expectations.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { isNamed, type Only, parseOnly } from "./only.ts";
import {
  chooseWaiting,
  listCommands,
  listWaiting,
  onlyOption,
  partNeedingConsent,
  readConfirmed,
} from "./waiting.ts";

type Events = Pick<EventReader, "count" | "usage">;

/** One run of `weir retention confirm`. */
export interface Confirmation {
  readonly db: Database;
  readonly events: Events;
  /** The rule in the command's environment. */
  readonly own: RetentionRule;
  /** The periods for deliveries in the command's environment. */
  readonly ownPeriods: DeliveryPeriods;
  /** The environment sets no period, so the operator has probably pasted a worker's advice. */
  readonly hasOnlyDefaults?: boolean;
  /** If given, the only settings that may be confirmed, as words of the form NAME=VALUE. */
  readonly only?: string | undefined;
  /** Confirms without asking. */
  readonly yes?: boolean | undefined;
  readonly say: (text: string) => void;
  /** Rejects unless the operator agrees. `options` would confirm without asking. */
  readonly ask: (question: string, options?: string) => Promise<void>;
}

const MAX_COUNTED = 10_000_000;
const QUESTION = "Confirm these settings?";

/**
 * Shows what some settings would remove beyond the confirmed ones, and confirms them if the operator agrees. They are the
 * command's own settings if those need consent, and otherwise those for which running workers wait.
 *
 * @throws OperatorError if any of them need consent, and nothing was confirmed.
 */
export async function confirmRetention(confirmation: Confirmation): Promise<void> {
  const { db, own: rule, ownPeriods: periods, hasOnlyDefaults = false, say } = confirmation;
  const only = confirmation.only === undefined ? undefined : parseOnly(confirmation.only);
  const confirmed = await readConfirmed(db);
  const own = partNeedingConsent({ rule, periods }, confirmed);
  const waiting = await listWaiting(db, confirmed);
  if (waiting.length > 0 && (own === undefined || hasOnlyDefaults))
    await confirmWaiting(confirmation, chooseWaiting(waiting, only), confirmed);
  else if (own !== undefined) await confirmOwn(confirmation, own, confirmed, only);
  else {
    showRule(confirmation, rule);
    return say("\nThese settings need no consent, and no running worker waits for any.");
  }
  say(
    "\nConfirmed. Workers that have these settings apply them within a minute. Restart any others with them within a day.",
  );
  const others = (await listWaiting(db, await readConfirmed(db))).flatMap(({ settings }) => settings ?? []);
  if (others.length > 0)
    say(`Running workers have other settings, which still need consent:\n${listCommands(others)}`);
}

async function confirmOwn(
  confirmation: Confirmation,
  settings: RetentionSettings,
  confirmed: RetentionSettings,
  only: Only | undefined,
): Promise<void> {
  await showEffects(confirmation, settings, confirmed);
  await rejectOutlasting(confirmation, settings, confirmed);
  if (only !== undefined && !isNamed(settings, only))
    throw new OperatorError(
      `Nothing was changed, because these are not the settings that --only allows: ${confirmation.only}`,
    );
  if (!confirmation.yes) await confirmation.ask(QUESTION);
  await save(confirmation.db, settings, confirmed);
}

async function confirmWaiting(
  confirmation: Confirmation,
  settings: RetentionSettings,
  confirmed: RetentionSettings,
): Promise<void> {
  const { db, only, yes, say, ask } = confirmation;
  say("A worker waits for your consent to its settings.\n");
  await showEffects(confirmation, settings, confirmed);
  await rejectOutlasting(confirmation, settings, confirmed);
  const options = `--yes ${onlyOption(settings)}`;
  if (!yes) await ask(QUESTION, only === undefined ? options : undefined);
  // The worker's settings may be the very mistake that consent is meant to catch, so a script must name them.
  else if (only === undefined)
    throw new OperatorError(
      "Nothing was changed, because --yes alone confirms only the command's own settings. " +
        `If the worker's settings are right, run: ${weirCommand(`retention confirm ${options}`)}`,
    );
  await save(db, settings, confirmed);
}

async function save(
  db: Database,
  { rule, periods }: RetentionSettings,
  confirmed: RetentionSettings,
): Promise<void> {
  if (rule !== undefined) await confirmRule(db, rule);
  if (periods !== undefined && !(await savePeriods(db, periods, confirmed.periods)))
    throw new OperatorError("The confirmed settings for deliveries have just changed. Run this again.");
}

async function showEffects(
  confirmation: Confirmation,
  { rule, periods }: RetentionSettings,
  confirmed: RetentionSettings,
): Promise<void> {
  if (rule && confirmed.rule) await showRuleEffects(confirmation, rule, confirmed.rule);
  if (rule && periods) confirmation.say("");
  if (periods && confirmed.periods) await showPeriodEffects(confirmation, periods, confirmed.periods);
}

function showRule({ say }: Confirmation, rule: RetentionRule): void {
  say(`Settings: ${formatSettings(rule) || "no retention"}`);
  say(`With these settings, Weir ${describeRule(rule)}.`);
}

async function showRuleEffects(
  confirmation: Confirmation,
  rule: RetentionRule,
  confirmed: RetentionRule,
): Promise<void> {
  const { db, events, say } = confirmation;
  showRule(confirmation, rule);
  say(`With the confirmed settings, it ${describeRule(confirmed)}.\n`);
  for (const shortening of listShortenings(confirmed, rule, new Date())) {
    const { pattern } = shortening;
    if (pattern === undefined) say(await describeLongEffect(events, shortening));
    else say(await describeShortEffect(db, events, shortening, pattern));
  }
}

/** @throws OperatorError if a subscription would then report events as overdue because their follow-ups have expired. */
async function rejectOutlasting(
  { db, events }: Confirmation,
  { rule }: RetentionSettings,
  confirmed: RetentionSettings,
): Promise<void> {
  if (rule === undefined || confirmed.rule === undefined) return;
  const outlasting = await listOutlastingChange({ db, events }, confirmed.rule, rule);
  if (outlasting.length === 0) return;
  const names = outlasting.map(
    ({ id, withinMs }) => `${formatSubscriptionName(id)} (${formatMillis(withinMs)})`,
  );
  throw new OperatorError(
    "Nothing was changed, because these subscriptions wait for a follow-up for longer than it would be kept: " +
      `${names.join(", ")}. Their events would be reported as overdue although they had a follow-up. ${EXPECTATION_REMEDY}`,
  );
}

async function showPeriodEffects(
  { db, say }: Confirmation,
  periods: DeliveryPeriods,
  confirmed: DeliveryPeriods,
): Promise<void> {
  say(`Settings for deliveries: ${formatPeriods(periods)}`);
  say(`Confirmed so far: ${formatPeriods(confirmed)}`);
  if (periods.expiryMs < confirmed.expiryMs) {
    const waiting = await countWaitingLongerThan(db, periods.expiryMs);
    say(`Waiting that long already, and can fail as EXPIRED: ${describeDropCount(waiting)}.`);
  }
  if (periods.failedMs < confirmed.failedMs) {
    const ended = await countUnsuccessfulOlderThan(db, periods.failedMs);
    say(`That old already, and would be deleted: ${describeDropCount(ended, "failed or cancelled")}.`);
  }
}

async function describeLongEffect(events: Events, shortening: Shortening): Promise<string> {
  const { age, drop } = shortening;
  const thatOld = await describeAmount(events, shortening, filterOfDue(shortening));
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
  const parts = (await listShortParts(db)).filter((part) => covers(pattern, part.pattern) && !part.isDropped);
  const inParts = joinFilters("or", parts.map(filterOfPart));
  const nothingStoredGoes = `${effect} Those keep the long retention.`;
  if (inParts === undefined) return nothingStoredGoes;
  const amount = await describeAmount(events, shortening, inParts);
  if (amount === "0") return nothingStoredGoes;
  const isDue: Filter = { kind: "and", of: [inParts, filterOfDue(shortening)] };
  const due = await describeAmount(events, shortening, isDue);
  return (
    `${effect} Weir would delete ${amount} of them at that age too, even if \`weir where\` has called them kept, ` +
    "because they were stored for a short retention. The others keep the long retention." +
    (due === "0" ? "" : ` Events that are that old already, and would be deleted at once: ${due}.`)
  );
}

/** Selects the events whose whole day is older than the new period. */
function filterOfDue({ age }: Shortening): Filter {
  const cutoff = periodOfSize(subtractAge(new Date(), age).getTime(), "day").from;
  return timeIs("<", BigInt(cutoff) * 1_000n);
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
