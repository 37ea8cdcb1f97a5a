import { type Age, subtractAge } from "../store/age.ts";
import { type RetentionRule } from "./rule.ts";

// A mistyped setting must not delete events, so a worker removes only what both the confirmed rule and its own settings allow:
//
//   confirmed       settings        in force        needs consent
//   13mo, drop      13d, drop       13mo, drop      yes
//   13d, drop       13mo, drop      13mo, drop      no
//   13mo, detach    13mo, drop      13mo, detach    yes
//
// Months differ in length, so periods are compared by how far they reach back from `now`.

/** The events that a rule removes sooner than another rule does, or deletes instead of setting them aside. */
export interface Shortening {
  /** How long the rule keeps them. */
  readonly age: Age;
  readonly drop: boolean;
}

/** Returns the rule that removes only what both rules allow. */
export function allowedByBoth(confirmed: RetentionRule, own: RetentionRule, now: Date): RetentionRule {
  const longer = isShorter(own.age, confirmed.age, now) ? confirmed.age : own.age;
  return { age: longer, drop: confirmed.drop && own.drop && longer !== undefined };
}

/** Lists what `own` removes beyond what `confirmed` allows. If there is nothing, `own` needs no consent. */
export function listShortenings(confirmed: RetentionRule, own: RetentionRule, now: Date): Shortening[] {
  const { age, drop } = own;
  return age === undefined || allows(confirmed, { age, drop }, now) ? [] : [{ age, drop }];
}

function allows(confirmed: RetentionRule, { age, drop }: Shortening, now: Date): boolean {
  return !isShorter(age, confirmed.age, now) && (confirmed.drop || !drop);
}

/** An undefined period is forever. */
function isShorter(age: Age | undefined, other: Age | undefined, now: Date): boolean {
  return age !== undefined && (other === undefined || subtractAge(now, age) > subtractAge(now, other));
}
