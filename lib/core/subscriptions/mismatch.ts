import { costOf } from "../filter/cost.ts";
import { createEvaluator } from "../filter/evaluate.ts";
import { type ExaminedEvent } from "../filter/examine.ts";
import { type Condition, type Filter } from "../filter/tree.ts";

/** A condition of a filter, with the NOTs above it applied. */
export interface Requirement {
  readonly condition: Condition;
  readonly isNegated: boolean;
}

/**
 * Finds what a filter requires and an event lacks: alternatives of which every matching event meets at least one, and this
 * event none. Returns undefined if the event matches. The filter must be a subscription's, without relative times.
 */
export function findUnmet(filter: Filter, event: ExaminedEvent): readonly Requirement[] | undefined {
  return unmetOf(filter, false, event);
}

function unmetOf(
  filter: Filter,
  isNegated: boolean,
  event: ExaminedEvent,
): readonly Requirement[] | undefined {
  switch (filter.kind) {
    case "not":
      return unmetOf(filter.of, !isNegated, event);
    case "and":
    case "or": {
      const unmet = filter.of.map((each) => unmetOf(each, isNegated, event));
      const failed = unmet.filter((each) => each !== undefined);
      const needsAll = (filter.kind === "and") !== isNegated;
      if (needsAll) return failed.toSorted((a, b) => rankOf(a) - rankOf(b))[0];
      return failed.length === unmet.length ? failed.flat() : undefined;
    }
    case "visible":
    case "erased":
      throw new Error("A subscription's filter is never restricted.");
    default:
      return createEvaluator(filter)(event, 0) === isNegated ? [{ condition: filter, isNegated }] : undefined;
  }
}

/** An event of another type also lacks the fields of the wanted type, so the type explains most, and the payload least. */
function rankOf(alternatives: readonly Requirement[]): number {
  if (alternatives.every(isOnType)) return 0;
  return alternatives.some(readsPayload) ? 2 : 1;
}

/** Whether a requirement tests the event's type. */
export function isOnType({ condition }: Requirement): boolean {
  return condition.kind !== "text" && condition.field.kind === "string" && condition.field.name === "type";
}

/** Whether a requirement tests a path of the payload, or searches all text. */
export function readsPayload({ condition }: Requirement): boolean {
  return costOf(condition) > 0;
}

/** The filter that matches the events that meet a requirement. */
export function toFilter({ condition, isNegated }: Requirement): Filter {
  return isNegated ? { kind: "not", of: condition } : condition;
}
