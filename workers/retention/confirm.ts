import { formatBytes } from "#core/byte-size.ts";
import { listShortenings, type Shortening } from "#core/retention/consent.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { describeAge, describeRule, formatSettings } from "#core/retention/wording.ts";
import { subtractAge } from "#core/store/age.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { type Database } from "#postgres/db/pool.ts";
import { confirmRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";
import { loadConfig } from "#runtime/config.ts";
import { OperatorError } from "#runtime/service.ts";

import { countAffected } from "./affected.ts";

/** One run of `weir retention confirm`. */
export interface Confirmation {
  readonly db: Database;
  readonly events: Pick<EventReader, "count" | "usage">;
  /** The settings to confirm. */
  readonly own: RetentionRule;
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
export async function confirmRetention({ db, events, own, only, say, ask }: Confirmation): Promise<void> {
  const settings = formatSettings(own);
  const confirmed = (await readConfirmedRule(db))?.rule ?? own;
  say(`Settings: ${settings || "no retention"}`);
  say(`With these settings, Weir ${describeRule(own)}.`);
  const shortenings = listShortenings(confirmed, own, new Date());
  if (shortenings.length === 0)
    return say(
      "\nThese settings need no consent. If the workers have others, run this again with the workers' settings.",
    );
  say(`With the confirmed settings, it ${describeRule(confirmed)}.\n`);
  for (const shortening of shortenings) say(await describeEffect(events, shortening));
  if (only !== undefined && formatSettings(parseSettings(only)) !== settings)
    throw new OperatorError(
      `Nothing was changed, because these are not the settings that --only allows: ${only}`,
    );
  await ask("Confirm these settings?");
  await confirmRule(db, own);
  say(
    "\nConfirmed. Workers that have these settings apply them now. Restart any others with them within a day.",
  );
}

async function describeEffect(events: Confirmation["events"], shortening: Shortening): Promise<string> {
  const { age, drop, pattern } = shortening;
  if (pattern !== undefined)
    return (
      `Weir would delete the new events of ${pattern} for good after ${describeAge(age)}. ` +
      `Stored events of ${pattern}: ${await describeAmount(events, shortening)}. ` +
      "Those keep the long retention, unless they already have a short one."
    );
  const before = periodOfSize(subtractAge(new Date(), age).getTime(), "day").from;
  return (
    `Weir would ${drop ? "delete every event for good" : "detach every event"} after ${describeAge(age)}. ` +
    `Stored events that are that old already: ${await describeAmount(events, shortening, before)}. ` +
    "Each goes as soon as its whole table partition is that old, which can take up to a month."
  );
}

async function describeAmount(
  events: Confirmation["events"],
  shortening: Shortening,
  before?: number,
): Promise<string> {
  const { count, isExact } = await countAffected(events, shortening, { limit: MAX_COUNTED, before });
  const { bytesPerEvent } = await events.usage();
  const size = count === 0 ? "" : ` (about ${formatBytes(count * bytesPerEvent)})`;
  return `${count.toLocaleString("en")}${isExact ? "" : " or more"}${size}`;
}

/** @throws ConfigError if the settings are invalid. */
function parseSettings(text: string): RetentionRule {
  const env = Object.fromEntries(
    Array.from(text.matchAll(/(\w+)=(\S*)/g), ([, name, value]) => [name!, value]),
  );
  return loadConfig(["maintenance"], env).maintenance.retention;
}
