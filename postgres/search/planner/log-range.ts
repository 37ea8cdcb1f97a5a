import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { type Condition, type Filter, type Operator } from "#core/filter/tree.ts";

import { type Parameters } from "../../db/parameters.ts";
import { type StoreStatistics } from "./statistics.ts";

/** Whole numbers from one on, and below another. */
interface Range {
  readonly from: bigint;
  readonly before: bigint;
}

/** Some offsets of some partitions. */
export interface LogRange {
  readonly partitions: Range;
  readonly offsets: Range;
  /** About how many events are stored there, or more. */
  readonly events: number;
}

/** So many events are few enough to look at each, however rare what else is asked about. */
const MAX_EVENTS = 10_000n;
const MAX_OFFSET = 2n ** 63n - 1n;

/** The few places on the log that all events are of which a filter matches, as where it was copied from a receipt; undefined where it names none, or many. */
export function logRange(filter: Filter | undefined, { logEnds }: StoreStatistics): LogRange | undefined {
  const conditions = filter === undefined ? [] : conjunctsOf(filter);
  const bounds = conditions.flatMap((each) => (each.kind === "compare" && positionOf(each)) || []);
  if (bounds.length === 0) return undefined;
  const partitions = rangeOf(bounds.filter(({ name }) => name === "partition"));
  const offsets = rangeOf(bounds.filter(({ name }) => name === "offset"));
  let events = logEnds.size === 0 ? lengthOf(partitions) * lengthOf(offsets) : 0n;
  for (const [partition, end] of logEnds)
    if (partition >= partitions.from && partition < partitions.before) events += lengthOf(offsets, end);
  return events > MAX_EVENTS ? undefined : { partitions, offsets, events: Number(events) };
}

function rangeOf(bounds: readonly { readonly op: Operator; readonly value: bigint }[]): Range {
  let [from, before] = [0n, MAX_OFFSET];
  for (const { op, value } of bounds) {
    if (op === "=" || op === ">=") from = value > from ? value : from;
    if (op === ">") from = value + 1n > from ? value + 1n : from;
    if (op === "<") before = value < before ? value : before;
    if (op === "=" || op === "<=") before = value + 1n < before ? value + 1n : before;
  }
  return { from, before };
}

/** How many of a range are below an end. */
function lengthOf({ from, before }: Range, end = before): bigint {
  const length = (end < before ? end : before) - from;
  return length > 0n ? length : 0n;
}

/** What it compares with a whole number that a position may have. */
function positionOf({ field, op, value }: Extract<Condition, { readonly kind: "compare" }>) {
  if (field.kind !== "position" || value.kind !== "number" || !/^\d{1,18}$/.test(value.decimal))
    return undefined;
  return { name: field.name, op, value: BigInt(value.decimal) };
}

/** The same as a condition that event_log_idx serves, which skips from one partition to the next. */
export function compileLogRange({ partitions, offsets }: LogRange, { bind }: Parameters): string {
  const within = (column: string, { from, before }: Range): string =>
    `${column} >= ${bind(from, "int8")} and ${column} < ${bind(before, "int8")}`;
  return `${within("partition", partitions)} and ${within('"offset"', offsets)}`;
}
