import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { type Condition, type Filter, type Operator } from "#core/filter/tree.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { type TimeRange } from "../../../time-range.ts";
import { estimateRows } from "./estimates.ts";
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
export const FEW_EVENTS = 10_000;
/** More events are never looked up, which limits the harm if their times do not follow their offsets. */
const MAX_EVENTS = 100_000n;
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
  const events =
    logEnds.size === 0 ? lengthOf(partitions) * lengthOf(offsets) : countIn(partitions, offsets, logEnds);
  return events > MAX_EVENTS ? undefined : { partitions, offsets, events: Number(events) };
}

/**
 * Estimates how many events an ordered scan of a time range reads until it has found `limit` events of a log range. It assumes
 * that times follow offsets, and that each partition keeps its share of the events. So if a log range ends 1,000 offsets
 * before the end of one of ten equal partitions, a scan from the newest event first passes 10,000 others.
 */
export function estimateScanned(
  { partitions, offsets, events }: LogRange,
  { from, before }: TimeRange,
  { isNewestFirst, limit }: { readonly isNewestFirst: boolean; readonly limit: number },
  statistics: StoreStatistics,
): number {
  const { logEnds } = statistics;
  const share =
    Number(countIn(partitions, EVERYTHING, logEnds)) / Number(countIn(EVERYTHING, EVERYTHING, logEnds));
  if (!(share > 0)) return 0;
  // Each position is the number of events that are newer than it.
  const positionOfOffset = (offset: bigint): number =>
    Number(countIn(partitions, { from: offset, before: MAX_OFFSET }, logEnds)) / share;
  const positionOfTime = (time: number): number => estimateRows({ from: time, before: Infinity }, statistics);
  const matches = { newest: positionOfOffset(offsets.before), oldest: positionOfOffset(offsets.from) };
  const scan = { newest: positionOfTime(before), oldest: positionOfTime(from) };
  const overlap = Math.min(matches.oldest, scan.oldest) - Math.max(matches.newest, scan.newest);
  if (Math.min(events, overlap * share) < limit) return scan.oldest - scan.newest;
  const passed = isNewestFirst ? matches.newest - scan.newest : scan.oldest - matches.oldest;
  return Math.max(0, passed) + limit / share;
}

const EVERYTHING: Range = { from: 0n, before: MAX_OFFSET };

/** How many of the offsets the partitions have reached, together. */
function countIn(partitions: Range, offsets: Range, logEnds: StoreStatistics["logEnds"]): bigint {
  let count = 0n;
  for (const [partition, end] of logEnds)
    if (partition >= partitions.from && partition < partitions.before) count += lengthOf(offsets, end);
  return count;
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
