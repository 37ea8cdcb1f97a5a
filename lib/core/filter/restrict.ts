import { survivesErasure } from "../erasures/erased.ts";
import { isLimited, type Visibility } from "../tenants/visibility.ts";
import { conjunctsOf } from "./conjuncts.ts";
import { type Filter } from "./tree.ts";

/** Narrows a filter to the visible events, with top-level conditions that `withoutField` never removes. */
export function restrictFilter(filter: Filter | undefined, visibility: Visibility): Filter | undefined {
  const restrictions = restrictionsOf(visibility);
  if (restrictions.length === 0) return filter;
  const of = [...restrictions, ...(filter === undefined ? [] : conjunctsOf(filter))];
  return of.length > 1 ? { kind: "and", of } : of[0];
}

/** The filter that matches the visible events. Undefined if all are visible. */
export function filterOfVisible(visibility: Visibility): Filter | undefined {
  return restrictFilter(undefined, visibility);
}

/** Whether {@link restrictFilter} has added this condition. */
export function isRestriction(condition: Filter): boolean {
  return condition.kind === "visible" || "isRestriction" in condition;
}

/** Whether {@link restrictFilter} has narrowed the filter. */
export function isRestricted(filter: Filter | undefined): boolean {
  return filter !== undefined && conjunctsOf(filter).some(isRestriction);
}

function restrictionsOf(visibility: Visibility): readonly Filter[] {
  if (!isLimited(visibility))
    return visibility.tenant === undefined ? [] : [{ kind: "visible", to: visibility }];
  const conditions = conjunctsOf(visibility.only);
  // A filter that requires something erasable, such as `ext.user = "u-7"`, already matches no erased event.
  const guarded = conditions.some(testsErasable)
    ? conditions
    : conditions.map((each) => guardNegations(each, false));
  // They are marked rather than wrapped, so that indexes and rollups serve them like any other condition.
  const marked = guarded.map((each) => ({ ...each, isRestriction: true }));
  return [...restrictionsOf(visibility.within), ...marked];
}

/**
 * Keeps an erasure from turning an event into a match. `NOT ext.user = "u-2"` would be true of every erased event, so it
 * becomes `NOT (ext.user = "u-2" OR erased)`.
 */
function guardNegations(filter: Filter, isNegated: boolean): Filter {
  if (filter.kind === "not") return { kind: "not", of: guardNegations(filter.of, !isNegated) };
  if (filter.kind === "and" || filter.kind === "or") {
    const { kind } = filter;
    const of = filter.of.map((each) => guardNegations(each, isNegated));
    return { kind, of: of.flatMap((each) => (each.kind === kind ? each.of : [each])) };
  }
  return isNegated && testsErasable(filter) ? { kind: "or", of: [filter, { kind: "erased" }] } : filter;
}

function testsErasable(filter: Filter): boolean {
  return "field" in filter && !survivesErasure(filter.field);
}
