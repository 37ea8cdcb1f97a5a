import { createEvaluator } from "../filter/evaluate.ts";
import { type ExaminedEvent, type JsonNode } from "../filter/examine.ts";
import { printedField } from "../filter/print.ts";
import { type Condition, type DataField, type Field, type Filter, type Segment } from "../filter/tree.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { quote, shorten } from "../violations.ts";
import { type AggregatePlan, type ElementFilter, type Grouping, type KeyField } from "./plan.ts";

// The rules for paths with `[*]`. Take an order with a line of cola for 100 cents and a line of chips for 500:
//
//   by data.lines[*].sku, the sum of data.lines[*].cents    cola 100, chips 500
//   by data.lines[*].sku, the sum of data.total             refused, because each product would get the whole 600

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
    if (arrayOf(grouping) === undefined || isInElements(grouping, array)) continue;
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

/** Tests whether one element of the grouped array is selected. */
export type ElementTest = (element: JsonNode) => boolean;

/** Prepares a filter whose conditions are all on the fields of an array's elements. */
export function createElementTest({ filter, now }: ElementFilter, array: readonly Segment[]): ElementTest {
  const matches = createEvaluator(withPathsFrom(array.length, filter));
  return (element) => matches({ json: () => element } as ExaminedEvent, now);
}

/** Drops the first segments of each path in an element filter, so that it reads an element as the whole payload. */
function withPathsFrom(depth: number, filter: Filter): Filter {
  if (filter.kind === "and" || filter.kind === "or")
    return { kind: filter.kind, of: filter.of.map((each) => withPathsFrom(depth, each)) };
  const { path } = (filter as { readonly field: DataField }).field;
  return { ...filter, field: { kind: "data", path: path.slice(depth) } } as Condition;
}

/** A value that a plan computes. */
interface Statistic {
  /** The request's field that asks for it. */
  readonly option: string;
  readonly field: KeyField;
}

/** The measures, percentiles and distinct count of a plan. */
export function statisticsOf({
  measures,
  fields,
  percentiles,
  distinct,
}: AggregatePlan): readonly Statistic[] {
  return [
    ...Array.from(measures, ([option, index]) => ({ option, field: fields[index]! })),
    ...(percentiles === undefined ? [] : [{ option: "percentile_of", field: percentiles.field }]),
    ...(distinct === undefined ? [] : [{ option: "distinct", field: distinct }]),
  ];
}

/** A grouping or a field, as a request has it. */
export function nameOf(grouping: Grouping): string {
  return grouping.kind === "period" ? grouping.unit : printedField(grouping);
}

/** Whether a field and a path can both go through all the elements of one array. */
export function sharesArray(field: KeyField, path: readonly Segment[]): boolean {
  if (field.kind !== "data") return false;
  for (const [at, segment] of path.entries()) {
    const other = field.path[at];
    if (segment === ANY_ELEMENT && other === ANY_ELEMENT) return true;
    const pair = [segment, other];
    const isIndexAndAny = pair.includes(ANY_ELEMENT) && pair.some((each) => typeof each === "number");
    if (segment !== other && !isIndexAndAny) return false;
  }
  return false;
}

/** Whether a field is in the elements of an array, and not in an array inside them. */
export function isInElements(field: Grouping, array: readonly Segment[]): boolean {
  return arrayOf(field)?.length === array.length && isWithin(field, array);
}

/** Whether a field's path begins with another path. */
export function isWithin(field: Grouping, path: readonly Segment[]): boolean {
  return field.kind === "data" && path.every((segment, at) => segment === field.path[at]);
}
