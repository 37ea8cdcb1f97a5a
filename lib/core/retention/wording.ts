import { type Age } from "../store/age.ts";
import { type RetentionRule } from "./rule.ts";

/** A period in words, such as "13 months", which is harder to misread than a setting. */
export function describeAge({ months, days }: Age): string {
  const [count, unit] = months > 0 ? [months, "month"] : [days, "day"];
  return `${count} ${unit}${count === 1 ? "" : "s"}`;
}

/** What a rule does, as a clause without a subject, such as "deletes events after 13 months". */
export function describeRule({ age, drop }: RetentionRule): string {
  if (age === undefined) return "keeps events forever";
  return `${drop ? "deletes" : "detaches"} events after ${describeAge(age)}`;
}

/** The settings that give a rule, such as "WEIR_RETENTION=13mo WEIR_RETENTION_DROP=true". Empty if it needs none. */
export function formatSettings({ age, drop }: RetentionRule): string {
  if (age === undefined) return "";
  const period = age.months > 0 ? `${age.months}mo` : `${age.days}d`;
  return `WEIR_RETENTION=${period} WEIR_RETENTION_DROP=${drop}`;
}
