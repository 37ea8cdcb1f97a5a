import { type TimeRange } from "../time-range.ts";
import { type Dictionary } from "./dictionary.ts";
import { type PayloadColumn } from "./payloads/column.ts";
import { type PayloadList } from "./payloads/list-column.ts";
import { isListName, isPayloadName, type ListName, type PayloadName } from "./payloads/names.ts";
import { type RowIndexes } from "./row-indexes.ts";
import { type MinuteRuns } from "./times.ts";

/** An attribute that row groups store as a column. */
export type ColumnName = "type" | "source" | "subject" | "severity" | "tags" | `ext.${string}`;

/** The unit in which a group is loaded: a column, or the rows that have one term. */
export type Part = ColumnName | PayloadName | ListName | number;

/** Codes, each in as few bytes as the highest of them needs. */
export type Codes = Uint8Array | Uint16Array | Int32Array;

/** One attribute of a group's events. */
export interface Column {
  /** Per event: its value's code, or 0 for no value. For severity, the code is the severity number. */
  readonly codes: Codes;
  /** The codes that occur, and the number of events with each. Undefined if they are too many to save work. */
  readonly distinct: { readonly codes: Codes; readonly counts: Uint16Array } | undefined;
  /** Shared by all groups of a cache. It may grow. */
  readonly values: Dictionary;
  /** The memory that this group's values would take in an empty dictionary. */
  readonly valueBytes: number;
}

/** A batch of events from one day, stored by column. */
export interface RowGroup {
  readonly events: number;
  /** The start of the day in microseconds since 1970. `times`, `first` and `last` are microseconds into that day. */
  readonly day: bigint;
  /** Empty until they are loaded. */
  readonly times: Float64Array;
  /** Undefined until they are loaded. */
  readonly minutes: MinuteRuns | undefined;
  readonly first: number;
  readonly last: number;
  /** The parts loaded so far. A value is undefined if the group does not store that part. */
  readonly columns: ReadonlyMap<ColumnName, Column | undefined>;
  readonly terms: ReadonlyMap<number, RowIndexes | undefined>;
  readonly payloads: ReadonlyMap<PayloadName, PayloadColumn | undefined>;
  readonly lists: ReadonlyMap<ListName, PayloadList | undefined>;
}

/** The map of a group that a part is loaded into. */
export function partsOf(group: RowGroup, part: Part): ReadonlyMap<Part, unknown> {
  if (typeof part === "number") return group.terms;
  if (isListName(part)) return group.lists;
  return isPayloadName(part) ? group.payloads : group.columns;
}

/** Whether a group and its times are loaded. */
export function hasTimes(group: RowGroup | undefined): boolean {
  return group !== undefined && group.times.length > 0;
}

/** Whether a part of a group is stored and loaded. */
export function hasPart(group: RowGroup, part: Part): boolean {
  return partsOf(group, part).get(part) !== undefined;
}

/** Returns a function that gives the time of a group's row, in whole milliseconds since 1970. */
export function millisIn({ day, times }: RowGroup): (row: number) => number {
  const start = Number(day / 1_000n);
  return (row) => start + Math.floor(times[row]! / 1_000);
}

/** The range of a group's times. */
export function timeRangeOfGroup({ day, first, last }: RowGroup): TimeRange {
  const start = Number(day / 1_000n);
  return { from: start + Math.floor(first / 1_000), before: start + Math.floor(last / 1_000) + 1 };
}
