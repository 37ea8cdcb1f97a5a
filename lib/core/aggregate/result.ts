import { compareDecimals, toPlain } from "../filter/decimal.ts";
import { parseFilter } from "../filter/parse.ts";
import { compareStrings } from "../filter/strings.ts";
import { type Aggregation } from "./aggregation.ts";
import { Group } from "./group.ts";
import { type Measure, TIME_UNITS } from "./names.ts";

/** The counts of {@link Group}, and the measures that were asked for and have a value, as decimals in plain notation. */
export type Totals = Readonly<
  Pick<Group, "count" | "missing" | "notNumbers" | "erased"> & Partial<Record<Measure, string>>
>;

/** One group of a result. */
export interface GroupTotals extends Totals {
  readonly key: readonly (string | null)[];
  /** Narrows the query's events to this group. Absent if a value is too long for a filter. */
  readonly filter?: string;
}

/** The totals of all groups together. */
export function totalsOfAll(aggregation: Aggregation): Totals {
  const all = new Group([], aggregation.plan.fields.length);
  for (const group of aggregation.groups) all.merge(group);
  return totalsOf(aggregation, all);
}

/** The groups in time order if they have a period, and then by their sums and counts, largest first. */
export function sortedGroups(aggregation: Aggregation): Group[] {
  const { keys, groups, plan } = aggregation;
  const units = plan.groupings.map((each) => each.kind === "period" && each.unit);
  const shortest = TIME_UNITS.map((unit) => units.indexOf(unit)).find((level) => level >= 0);
  const summed = plan.measures.get("sum");
  return groups
    .map((group) => ({
      group,
      time: shortest === undefined ? 0 : keys[shortest]!.timeIn(group.keyIds[shortest]!),
      sum: summed === undefined ? undefined : group.numbers[summed]!.sum,
      text: JSON.stringify(keyOf(aggregation, group)),
    }))
    .toSorted(
      (a, b) =>
        a.time - b.time ||
        (a.sum && compareDecimals(b.sum!, a.sum)) ||
        b.group.count - a.group.count ||
        compareStrings(a.text, b.text),
    )
    .map(({ group }) => group);
}

/** A group's key, totals and filter. */
export function describeGroup(aggregation: Aggregation, group: Group): GroupTotals {
  const filter = group.keyIds.map((id, level) => aggregation.keys[level]!.filterOf(id)).join(" AND ");
  const key = keyOf(aggregation, group);
  return { key, ...totalsOf(aggregation, group), ...(parseFilter(filter).ok && { filter }) };
}

function keyOf({ keys }: Aggregation, { keyIds }: Group): (string | null)[] {
  return keyIds.map((id, level) => keys[level]!.textOf(id));
}

function totalsOf({ plan }: Aggregation, { count, missing, notNumbers, erased, numbers }: Group): Totals {
  const measures: Partial<Record<Measure, string>> = {};
  for (const [measure, field] of plan.measures) {
    const value = numbers[field]![measure];
    if (value !== undefined) measures[measure] = toPlain(value);
  }
  return { count, missing, notNumbers, erased, ...measures };
}
