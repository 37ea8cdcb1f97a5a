import { conjunctsOf, joinFilters } from "../filter/conjuncts.ts";
import { asList } from "../filter/lists.ts";
import { printFilter } from "../filter/print.ts";
import { type Condition, conditionsOf, type DataField, type Filter, type Segment } from "../filter/tree.ts";
import { type Result } from "../reason.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { shellQuote } from "../shell.ts";
import { reject, shorten } from "../violations.ts";
import {
  arrayOf,
  groupedArrayOf,
  isInElements,
  isWithin,
  nameOf,
  sharesArray,
  statisticsOf,
} from "./arrays.ts";
import { MAX_GROUPINGS } from "./limits.ts";
import { type AggregatePlan, type Grouping } from "./plan.ts";

// What a filter's conditions with `[*]` mean to an aggregation. A filter selects whole events, and only a grouping tells an
// array's elements apart. Take the sum of data.lines[*].cents, for an order with cola for 100 cents and chips for 500:
//
//   data.lines[*].sku = cola, by data.lines[*].sku     cola 100, and a total of 100, because the condition also selects elements
//   data.lines[*].sku != cola, by data.lines[*].sku    refused, because it would leave out this order's chips too
//   data.lines[*].sku = cola, without a grouping       refused, because 600 would pass for cola's revenue

/**
 * Adds to a plan what a filter says about the elements of arrays. Refuses a filter that would make the result misleading.
 *
 * @param filter The caller's own, without the conditions that decide which events it can see.
 */
export function withArrayConditions(
  plan: AggregatePlan,
  filter: Filter | undefined,
  now: number,
): Result<AggregatePlan> {
  if (filter === undefined) return { ok: true, value: plan };
  const array = groupedArrayOf(plan.groupings);
  if (array === undefined) return forWholeEvents(plan, filter);
  const misuse = findMisuse(filter, array);
  if (misuse !== undefined) return refuse(`${misuse.problem} ${misuse.advice}`);
  const selecting = joinFilters("and", conjunctsOn(filter, array));
  return { ok: true, value: { ...plan, elementFilter: selecting && { filter: selecting, now } } };
}

function refuse(description: string): Result<never> {
  return reject("filter", "INVALID_AGGREGATION", description);
}

type DataCondition = Condition & { readonly field: DataField };

function isOnData(condition: Condition): condition is DataCondition {
  return "field" in condition && condition.field.kind === "data";
}

/** The conditions on an array, on the arrays inside it, and on those that it is inside. */
function conditionsOn(filter: Filter, array: readonly Segment[]): readonly DataCondition[] {
  return conditionsOf(filter)
    .filter(isOnData)
    .filter(({ field }) => sharesArray(field, array));
}

function conjunctsOn(filter: Filter, array: readonly Segment[]): readonly Filter[] {
  return conjunctsOf(filter).filter((each) => conditionsOn(each, array).length > 0);
}

/** Why a filter cannot select the elements of an array, and what to do about it. */
interface Misuse {
  readonly problem: string;
  readonly advice: string;
}

function findMisuse(filter: Filter, array: readonly Segment[]): Misuse | undefined {
  const elements = shortNameOf({ kind: "data", path: array });
  for (const conjunct of conjunctsOn(filter, array)) {
    const conditions = conditionsOn(conjunct, array);
    const plain = new Set(conditionsOf(conjunct, { skipNegated: true }));
    const negated = conditions.find((each) => !plain.has(each));
    if (negated !== undefined) {
      const name = shortNameOf(negated.field);
      return {
        problem: `A negated condition on ${name} leaves out whole events, with all their other elements.`,
        advice: `Remove the negated condition, group by ${name} and ignore that group, or list the wanted values with IN.`,
      };
    }
    const both = conditions.find((each) => isHalfOfColon(each, conjunct));
    if (both !== undefined) {
      const name = shortNameOf({ kind: "data", path: both.field.path.slice(0, -1) });
      return {
        problem: `${name}:VALUE cannot select elements of ${elements}, because it tests two levels of nesting.`,
        advice: `Write ${name} = VALUE or ${name}[*] = VALUE, whichever you mean.`,
      };
    }
    const elsewhere = conditions.find(({ field }) => !isInElements(field, array));
    if (elsewhere !== undefined) {
      const name = shortNameOf(elsewhere.field);
      return {
        problem: `The condition on ${name} cannot select elements of ${elements}, because it is at another level of nesting.`,
        advice: `Remove the condition on ${name}, or group and compute at its level.`,
      };
    }
    if (conditions.length < conditionsOf(conjunct).length)
      return {
        problem: `A condition on ${elements} cannot select elements if OR joins it to a condition on the whole event.`,
        advice: "Make a separate call for each side of the OR.",
      };
  }
  return undefined;
}

/** Whether a condition is the second of the two that the parser makes of `PATH:VALUE`: `PATH = VALUE OR PATH[*] = VALUE`. */
function isHalfOfColon(condition: DataCondition, conjunct: Filter): boolean {
  const { path } = condition.field;
  if (path.at(-1) !== ANY_ELEMENT) return false;
  const first = printFilter({ ...condition, field: { kind: "data", path: path.slice(0, -1) } } as Condition);
  return conditionsOf(conjunct).some((each) => printFilter(each) === first);
}

function forWholeEvents(plan: AggregatePlan, filter: Filter): Result<AggregatePlan> {
  const computed = statisticsOf(plan).map(({ field }) => field);
  for (const { kind, field } of conditionsOf(filter).filter(isOnData)) {
    // An element without the path of a presence test has no value to compute with, so it adds nothing in any case.
    const affected = computed.find(
      (each) => sharesArray(each, field.path) && !(kind === "present" && isWithin(each, field.path)),
    );
    if (affected === undefined) continue;
    const problem = `The condition on ${shortNameOf(field)} selects whole events, so all their values in ${shortNameOf(affected)} would count, also those of other elements.`;
    return refuse(`${problem} ${adviseGrouping(plan, filter, field)}`);
  }
  const present = conjunctsOf(filter).flatMap((each) => (each.kind === "present" ? [each.field] : []));
  const optionalFields = computed.filter((field) =>
    present.some((each) => each.kind === "data" && nameOf(each) === nameOf(field)),
  );
  return { ok: true, value: { ...plan, optionalFields: new Set(optionalFields) } };
}

/** Says how to change a call, so that its condition on the tested field selects elements. */
function adviseGrouping(plan: AggregatePlan, filter: Filter, tested: DataField): string {
  const array = arrayOf(tested)!;
  const elements = shortNameOf({ kind: "data", path: array });
  const isInside = statisticsOf(plan).map(({ field }) => isWithin(field, array));
  if (!isInside.includes(true))
    return "Remove that condition, and group by a field of the elements that you compute with.";
  const misuse = findMisuse(filter, array);
  if (misuse !== undefined) return `Group by a field of ${elements}, and change the filter. ${misuse.advice}`;
  const added = groupingFor(filter, array);
  const hasRoom = plan.groupings.length < MAX_GROUPINGS;
  const change = hasRoom ? "Also group by" : "Replace one of the groupings with";
  const sentences = [`${change} ${shortNameOf(added)}. The totals then cover only the matching elements.`];
  if (plan.latest || isInside.includes(false))
    sentences.push(`Ask for anything outside ${elements} in a separate call.`);
  if (hasRoom) sentences.push(`On the command line, add --by ${shellQuote(shortNameOf(added))}.`);
  return sentences.join(" ");
}

/** A grouping with few groups: a field that must have one of some values, or else the elements, of which all objects are one group. */
function groupingFor(filter: Filter, array: readonly Segment[]): DataField {
  for (const conjunct of conjunctsOn(filter, array)) {
    const first = asList(conjunct)?.of[0] ?? conjunct;
    if (first.kind === "compare" && first.op === "=" && first.field.kind === "data") return first.field;
  }
  return { kind: "data", path: array };
}

function shortNameOf(field: Grouping): string {
  return shorten(nameOf(field));
}
