import { printedField, printFilter } from "../filter/print.ts";
import { conditionsOf, type DataField, type Field, type Filter, type Segment } from "../filter/tree.ts";
import { type Result } from "../reason.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { quote, reject, shorten } from "../violations.ts";
import { MAX_GROUPINGS } from "./limits.ts";
import { type AggregatePlan, type Grouping, type KeyField } from "./query.ts";

// The rules for paths with `[*]`. A filter selects whole events, and only a grouping tells an array's elements apart. Take an
// order with a line of cola for 100 cents and a line of chips for 500:
//
//   by data.lines[*].sku, the sum of data.lines[*].cents        cola 100, chips 500
//   data.lines[*].sku = cola, the sum of data.lines[*].cents    refused, because 600 would pass for cola's revenue
//   by data.lines[*].sku, the sum of data.total                 refused, because each product would get the whole 600

/** The elements that a field is in: its path up to its last `[*]`. Undefined if it has no `[*]`. */
export function arrayOf(field: Field | Grouping): readonly Segment[] | undefined {
  if (field.kind !== "data" || !field.path.includes(ANY_ELEMENT)) return undefined;
  return field.path.slice(0, field.path.lastIndexOf(ANY_ELEMENT) + 1);
}

/** The array by whose elements some groupings group, as {@link arrayOf} gives it. Undefined if they group whole events. */
export function groupedArrayOf(groupings: readonly Grouping[]): readonly Segment[] | undefined {
  return groupings.map(arrayOf).find((array) => array !== undefined);
}

/** What is wrong with one field of a request. */
export interface Problem {
  readonly field: string;
  readonly description: string;
}

/** Finds the parts of a plan that have no meaning beside its grouping by elements. */
export function findArrayProblems(plan: AggregatePlan): readonly Problem[] {
  const array = groupedArrayOf(plan.groupings);
  if (array === undefined) return [];
  const name = shorten(printedField({ kind: "data", path: array }));
  const problems: Problem[] = [];
  for (const grouping of plan.groupings) {
    const other = arrayOf(grouping);
    if (other === undefined || (other.length === array.length && startsWith(other, array))) continue;
    const description = `Cannot group by ${quote(nameOf(grouping))} and by the elements of ${name} in one call. Group by the elements of one array.`;
    problems.push({ field: "group_by", description });
  }
  for (const { option, field } of statisticsOf(plan)) {
    if (isWithin(field, array)) continue;
    const description = `Cannot compute with ${quote(nameOf(field))} while grouping by the elements of ${name}, because an event can be in several groups. Use a path that begins with ${name}, or make a separate call.`;
    problems.push({ field: option, description });
  }
  if (plan.latest) {
    const description = `Cannot find the latest events while grouping by the elements of ${name}. Search with a group's filter instead.`;
    problems.push({ field: "latest", description });
  }
  return problems;
}

/**
 * Refuses a filter with a condition on the elements of an array that the plan computes with, unless the plan groups by the
 * field that the condition tests.
 */
export function checkArrayConditions(filter: Filter | undefined, plan: AggregatePlan): Result<void> {
  const statistics = statisticsOf(plan);
  const groupedNames = new Set(plan.groupings.map(nameOf));
  const tested = new Map<string, DataField>();
  for (const condition of filter === undefined ? [] : conditionsOf(filter)) {
    if (!("field" in condition) || condition.field.kind !== "data") continue;
    const { field } = condition;
    const affected = statistics.filter((each) => sharesArray(each.field, field));
    // An element without this path has no value to compute with, so it adds nothing in any case.
    const isHarmless =
      condition.kind === "present" && affected.every((each) => isWithin(each.field, field.path));
    if (affected.length > 0 && !isHarmless && !groupedNames.has(nameOf(field)))
      tested.set(nameOf(field), field);
  }
  const [first] = tested.values();
  if (first === undefined) return { ok: true, value: undefined };
  const computed = statistics.find((each) => sharesArray(each.field, first))!.field;
  const call = printCall(filter!, { ...plan, groupings: [...plan.groupings, ...tested.values()] });
  const advice =
    call === undefined
      ? "Remove that condition, and group by a field of the elements that you compute with."
      : `Group by that field, and read the groups that you want: ${call}`;
  return reject(
    "filter",
    "INVALID_AGGREGATION",
    `The condition on ${shorten(nameOf(first))} selects whole events, so all their values in ${shorten(nameOf(computed))} would count, also those of other elements. ${advice}`,
  );
}

/** gRPC sends an error's message in trailers, whose size its clients limit. */
const MAX_CALL_LENGTH = 400;

/** The command for a plan's groupings, and for its statistics of the grouped elements. Undefined if it would be refused too. */
function printCall(filter: Filter, plan: AggregatePlan): string | undefined {
  const array = groupedArrayOf(plan.groupings)!;
  const statistics = statisticsOf(plan).filter(({ field }) => isWithin(field, array));
  const hasSecondArray = findArrayProblems(plan).some(({ field }) => field === "group_by");
  if (statistics.length === 0 || hasSecondArray || plan.groupings.length > MAX_GROUPINGS) return undefined;
  const options = [
    ...plan.groupings.map((grouping) => `--by ${forShell(nameOf(grouping))}`),
    ...statistics.map(({ option, field }) => `--${option.replace("_", "-")} ${forShell(nameOf(field))}`),
  ].join(" ");
  const whole = `weir stats ${forShell(printFilter(filter))} ${options}`;
  return whole.length <= MAX_CALL_LENGTH ? whole : shorten(`weir stats FILTER ${options}`, MAX_CALL_LENGTH);
}

function forShell(text: string): string {
  return /^[\w.]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}

interface Statistic {
  /** The request's field that asks for it. */
  readonly option: string;
  readonly field: KeyField;
}

function statisticsOf({ measures, fields, percentiles, distinct }: AggregatePlan): readonly Statistic[] {
  return [
    ...Array.from(measures, ([option, index]) => ({ option, field: fields[index]! })),
    ...(percentiles === undefined ? [] : [{ option: "percentile_of", field: percentiles.field }]),
    ...(distinct === undefined ? [] : [{ option: "distinct", field: distinct }]),
  ];
}

function nameOf(grouping: Grouping): string {
  return grouping.kind === "period" ? grouping.unit : printedField(grouping);
}

/** Whether two paths are the same up to their first `[*]`. */
function sharesArray(field: KeyField, { path }: DataField): boolean {
  return path.includes(ANY_ELEMENT) && isWithin(field, path.slice(0, path.indexOf(ANY_ELEMENT) + 1));
}

function isWithin(field: KeyField, path: readonly Segment[]): boolean {
  return field.kind === "data" && startsWith(field.path, path);
}

function startsWith(path: readonly Segment[], start: readonly Segment[]): boolean {
  return start.every((segment, at) => segment === path[at]);
}
