import { type Age } from "../store/age.ts";
import { type RetentionRule, shortAge } from "./rule.ts";

/** A period in words, such as "13 months", which is harder to misread than a setting. */
export function describeAge({ months, days }: Age): string {
  const count = months > 0 ? months : days;
  const unit = months > 0 ? "month" : "day";
  return `${count} ${unit}${count === 1 ? "" : "s"}`;
}

/** What a rule does, as a clause without a subject, such as "deletes events after 13 months". */
export function describeRule({ age, drop, short }: RetentionRule): string {
  const events = short === undefined ? "events" : "other events";
  const long =
    age === undefined
      ? `keeps ${events} forever`
      : `${drop ? "deletes" : "detaches"} ${events} after ${describeAge(age)}`;
  if (short === undefined) return long;
  return `deletes the events of ${short.sources.join(", ")} after ${describeAge(shortAge(short.days))}, and ${long}`;
}

/** The settings that give a rule, such as "WEIR_RETENTION=13mo WEIR_RETENTION_DROP=true". Empty if it needs none. */
export function formatSettings({ age, drop, short }: RetentionRule): string {
  const settings: string[] = [];
  if (age !== undefined)
    settings.push(
      `WEIR_RETENTION=${age.months > 0 ? `${age.months}mo` : `${age.days}d`}`,
      `WEIR_RETENTION_DROP=${drop}`,
    );
  if (short !== undefined)
    settings.push(
      `WEIR_RETENTION_SHORT=${short.days}d`,
      `WEIR_RETENTION_SHORT_SOURCES=${short.sources.join(",")}`,
    );
  return settings.join(" ");
}

/** The day of a time, such as "2030-01-31 UTC". Retention counts in UTC days, which may not be the reader's. */
export function formatUtcDay(time: number): string {
  return `${new Date(time).toISOString().slice(0, "YYYY-MM-DD".length)} UTC`;
}

/** What to do about a subscription that waits for a follow-up for longer than retention keeps it. */
export const EXPECTATION_REMEDY =
  "Shorten the wait, or keep the follow-ups longer. If they come from a source with the long retention, name that source in the follow-up's filter.";
