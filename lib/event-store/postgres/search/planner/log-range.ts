import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { type Condition, type Filter, type Operator } from "#core/filter/tree.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { type StoreStatistics } from "./statistics.ts";

/** A half-open range of integers. */
interface Range {
  readonly from: bigint;
  readonly before: bigint;
}

/** A range of offsets in a range of log partitions. */
export interface LogRange {
  readonly partitions: Range;
  readonly offsets: Range;
  /** An upper estimate of the number of events in the range. */
  readonly events: number;
}

/** Up to this many events are cheap to check one by one, whatever else the filter requires. */
const MAX_EVENTS = 10_000n;
const MAX_OFFSET = 2n ** 63n - 1n;

/**
 * The log range that holds every match, as for a filter copied from a receipt; undefined if the filter names no range
 * or a large one.
 */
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

/** The number of values in a range that are below `end`. */
function lengthOf({ from, before }: Range, end = before): bigint {
  const length = (end < before ? end : before) - from;
  return length > 0n ? length : 0n;
}

/** The bound that a comparison puts on the partition or offset, if its value is a valid position. */
function positionOf({ field, op, value }: Extract<Condition, { readonly kind: "compare" }>) {
  if (field.kind !== "position" || value.kind !== "number" || !/^\d{1,18}$/.test(value.decimal))
    return undefined;
  return { name: field.name, op, value: BigInt(value.decimal) };
}

/** SQL: the range as a condition that event_log_idx serves with a skip scan over partitions. */
export function compileLogRange({ partitions, offsets }: LogRange, { bind }: Parameters): string {
  const within = (column: string, { from, before }: Range): string =>
    `${column} >= ${bind(from, "int8")} and ${column} < ${bind(before, "int8")}`;
  return `${within("partition", partitions)} and ${within('"offset"', offsets)}`;
}
