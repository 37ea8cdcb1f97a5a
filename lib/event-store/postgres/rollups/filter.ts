import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { timeBounds, type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Condition, type Filter, type SeverityValue } from "#core/filter/tree.ts";
import { type KINDS } from "./counts.ts";

/** A filter that rollups can evaluate: a time range, severity ranges, and conditions on either type or source. */
export interface RollupFilter {
  readonly bounds: TimeBounds;
  /** The filter without its time bounds; undefined matches everything. */
  readonly rest: Filter | undefined;
  /** The rollups to read. Type and source rollups cannot evaluate the filter for untracked values. */
  readonly kind: keyof typeof KINDS;
}

/**
 * Converts a filter for use on rollups; undefined if it needs the events themselves. `now` is passed to `timeBounds`.
 */
export function rollupFilter(filter: Filter | undefined, now: number): RollupFilter | undefined {
  if (filter === undefined) return { bounds: {}, rest: undefined, kind: "all" };
  const conditions = conjunctsOf(filter);
  const rest = conditions.filter((each) => !isTimeBound(each));
  const columns = new Set<"type" | "source">();
  if (!rest.every((each) => isDecidedByRollups(each, columns)) || columns.size > 1) return undefined;
  const [kind = "all"] = columns;
  return {
    bounds: timeBounds(filter, now),
    rest: rest.length > 1 ? { kind: "and", of: rest } : rest[0],
    kind,
  };
}

function isTimeBound(filter: Filter): boolean {
  return filter.kind === "compare" && filter.field.kind === "time" && filter.field.name === "time";
}

/** Whether the filter has the same result for all events in a rollup row. Adds the columns it reads to `columns`. */
function isDecidedByRollups(filter: Filter, columns: Set<"type" | "source">): boolean {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.every((each) => isDecidedByRollups(each, columns));
    case "not":
      return isDecidedByRollups(filter.of, columns);
    case "visible":
    case "erased":
    case "text":
      return false;
    case "compare":
    case "glob":
    case "numeric":
    case "present":
      return isConditionDecided(filter, columns);
  }
}

function isConditionDecided(
  condition: Exclude<Condition, { kind: "text" }>,
  columns: Set<"type" | "source">,
): boolean {
  const { field } = condition;
  if (field.kind === "string" && (field.name === "type" || field.name === "source")) {
    columns.add(field.name);
    return true;
  }
  if (field.kind !== "severity") return false;
  if (condition.kind !== "compare") return true;
  const { low, high } = condition.value as SeverityValue;
  // Rollups hold ranges of four severities, so the comparison must fall on a range boundary.
  const [isFirst, isLast] = [low % 4 === 1, high % 4 === 0];
  if (condition.op === "=") return isFirst && isLast;
  return condition.op === "<" || condition.op === ">=" ? isFirst : isLast;
}
