import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type RowIndexes } from "./row-indexes.ts";
import { toFloat64s, toUint16s } from "./columns.ts";
import { Dictionary } from "./dictionary.ts";
import {
  type Column,
  type ColumnName,
  hasPart,
  hasTimes,
  type Part,
  partsOf,
  type RowGroup,
} from "./filter.ts";
import { PayloadColumn } from "./payloads/column.ts";
import { isPayloadName, OTHER_PATHS, type PayloadName } from "./payloads/names.ts";

/** A process's cache of one database's row groups. Groups never change, and recent days are queried repeatedly. */
export interface GroupCache {
  /** The groups read so far, by id. */
  readonly groups: Map<string, CachedGroup>;
  /** One dictionary per column, shared by all groups, so that values are counted by code rather than by string. */
  readonly dictionaries: Map<ColumnName, Dictionary>;
  bytes: number;
  /** Whether {@link loadInBackground} is at work. */
  isLoading: boolean;
}

interface CachedGroup extends RowGroup {
  times: Float64Array;
  /** Its part of the cache's size. */
  bytes: number;
  readonly columns: Map<ColumnName, Column | undefined>;
  readonly terms: Map<number, RowIndexes | undefined>;
  readonly payloads: Map<PayloadName, PayloadColumn | undefined>;
}

/** A million events with seven facets take about 40 MiB, and up to 40 more if each has its own subject. */
export const MAX_CACHE_BYTES: number = 128 * 1024 * 1024;
/** About the size of a full cache after groups have been evicted. */
const KEPT_BYTES = 0.9 * MAX_CACHE_BYTES;
/** The memory overhead of a group or part. */
const PART_BYTES = 300;

const caches = new WeakMap<Database, GroupCache>();

/** A database's cache. A query must keep using the instance it first got, because groups and codes differ between instances. */
export function cacheOf(db: Database): GroupCache {
  let cache = caches.get(db);
  if (cache === undefined || cache.bytes > MAX_CACHE_BYTES) caches.set(db, (cache = afterEviction(cache)));
  return cache;
}

/**
 * A new instance with some of a full cache's groups. They are picked at random, because a query that does not quite fit reads
 * its groups in the same order each time, and would find none of them if the least recently used went first. Values cannot
 * be evicted from a dictionary, so nothing is kept once the dictionaries take half of the cache.
 */
function afterEviction(full: GroupCache | undefined): GroupCache {
  const empty: GroupCache = { groups: new Map(), dictionaries: new Map(), bytes: 0, isLoading: false };
  if (full === undefined) return empty;
  const { dictionaries } = full;
  const fixed = [...dictionaries.values()].reduce((sum, { bytes }) => sum + bytes, 0);
  if (fixed > MAX_CACHE_BYTES / 2) return empty;
  const share = (KEPT_BYTES - fixed) / (full.bytes - fixed);
  const groups = new Map([...full.groups].filter(() => Math.random() < share));
  return {
    ...empty,
    groups,
    dictionaries,
    bytes: [...groups.values()].reduce((sum, { bytes }) => sum + bytes, fixed),
  };
}

/** The number of groups read per statement, which limits the memory of a response. */
const BATCH_SIZE = 16;

/**
 * Returns the groups with the given parts loaded; undefined if a group lacks a part or is gone, for example after
 * retention.
 */
export async function loadGroups(
  db: Database,
  cache: GroupCache,
  { ids, parts }: { readonly ids: readonly string[]; readonly parts: readonly Part[] },
  signal: AbortSignal | undefined,
): Promise<readonly RowGroup[] | undefined> {
  const { groups } = cache;
  const isComplete = (id: string): boolean =>
    hasTimes(groups.get(id)) && parts.every((part) => hasPart(groups.get(id)!, part));
  const incomplete = ids.filter((id) => !isComplete(id));
  for (let at = 0; at < incomplete.length; at += BATCH_SIZE) {
    const batch = incomplete.slice(at, at + BATCH_SIZE);
    await loadBatch(db, cache, { ids: batch, timed: batch, parts }, signal);
    if (!batch.every(isComplete)) return undefined;
  }
  return ids.map((id) => groups.get(id)!);
}

/** Groups and the parts to load. Their times take more than most parts, so only those in `timed` get them. */
interface Wanted extends Readonly<Record<"ids" | "timed", readonly string[]>> {
  readonly parts: readonly Part[];
}

/** Caches what some groups have of the given parts, with at most one statement. It skips the groups that are gone. */
export async function loadBatch(
  db: Database,
  cache: GroupCache,
  { ids: all, timed: allTimed, parts }: Wanted,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { groups } = cache;
  const lacks = (id: string, part: Part): boolean =>
    !groups.has(id) || !partsOf(groups.get(id)!, part).has(part);
  const timed = allTimed.filter((id) => !hasTimes(groups.get(id)));
  const ids = all.filter((id) => timed.includes(id) || parts.some((part) => lacks(id, part)));
  if (ids.length === 0) return;
  const missing = parts.filter((part) => ids.some((id) => lacks(id, part)));
  const rows = await readParts(db, { ids, timed, parts: missing }, signal);
  const steps = rows.flatMap((stored) => [
    () => addGroup(cache, stored),
    ...missing.map((part, index) => () => addPart(cache, stored.id, part, stored[`c${index}`] ?? undefined)),
  ]);
  // What has been read is kept even if the query is cancelled meanwhile.
  await forEachInTurns(steps, undefined, (step) => step());
}

/** Starts to load a part of some groups for later queries, unless an earlier call is still at work. */
export function loadInBackground(db: Database, ids: readonly string[], part: Part): void {
  const cache = cacheOf(db);
  if (cache.isLoading) return;
  cache.isLoading = true;
  void loadGroups(db, cache, { ids, parts: [part] }, undefined)
    // The next query reports any database error.
    .catch(() => undefined)
    .finally(() => (cache.isLoading = false));
}

function addPart(cache: GroupCache, id: string, part: Part, bytes: Buffer | undefined): void {
  const group = cache.groups.get(id)!;
  if (partsOf(group, part).has(part)) return;
  if (isPayloadName(part)) {
    const column = bytes && new PayloadColumn(bytes, group.events);
    group.payloads.set(part, column);
    return grow(cache, group, 2 * PART_BYTES + (column?.bytes ?? 0));
  }
  if (typeof part === "number") group.terms.set(part, bytes && toUint16s(bytes));
  else if (part === "severity") group.columns.set(part, severityColumn(bytes!));
  else group.columns.set(part, bytes && shareValues(cache, part, bytes, group.events));
  grow(
    cache,
    group,
    typeof part === "number" ? PART_BYTES + (bytes?.length ?? 0) : sizeOf(group.columns.get(part)),
  );
}

function grow(cache: GroupCache, group: CachedGroup, bytes: number): void {
  group.bytes += bytes;
  cache.bytes += bytes;
}

function sizeOf(column: Column | undefined): number {
  const counts = column?.distinct ? 2 * (PART_BYTES + column.distinct.codes.byteLength) : 0;
  return PART_BYTES + (column?.codes.byteLength ?? 0) + counts;
}

function addGroup(cache: GroupCache, { id, day, events, first, last, times }: StoredGroup): void {
  if (!cache.groups.has(id)) {
    const parts = { times: new Float64Array(0), columns: new Map(), terms: new Map(), payloads: new Map() };
    cache.groups.set(id, { events, day: BigInt(day), first, last, bytes: 0, ...parts });
    grow(cache, cache.groups.get(id)!, 4 * PART_BYTES);
  }
  const group = cache.groups.get(id)!;
  if (times === null || hasTimes(group)) return;
  group.times = toFloat64s(times);
  grow(cache, group, times.length);
}

const SEVERITIES = new Dictionary();
const SEVERITY_CODES = SEVERITIES.add(
  Buffer.from(Array.from({ length: 24 }, (_, index) => index + 1).join("\0")),
);

/** The severity column, whose codes are the severity numbers; 0 means none. */
export function severityColumn(numbers: ArrayLike<number>): Column {
  return toColumn(new Uint16Array(numbers), SEVERITY_CODES, SEVERITIES);
}

/** Decodes a serialized column with the shared dictionary's codes. */
export function shareValues(cache: GroupCache, name: ColumnName, bytes: Buffer, events: number): Column {
  const values = cache.dictionaries.get(name) ?? new Dictionary();
  cache.dictionaries.set(name, values);
  const before = values.bytes;
  const shared = values.add(bytes.subarray(2 * events));
  cache.bytes += values.bytes - before;
  return toColumn(toUint16s(bytes.subarray(0, 2 * events)), shared, values);
}

/** A column's counts are kept if it has at least this many events for each value. */
const MIN_EVENTS_PER_VALUE = 4;

/** @param shared The dictionary's code for each of the group's own codes. */
function toColumn(own: Uint16Array, shared: readonly number[], values: Dictionary): Column {
  const codes = new Int32Array(own.length);
  const counts = new Int32Array(shared.length);
  for (let at = 0; at < own.length; at += 1) {
    codes[at] = shared[own[at]!]!;
    counts[own[at]!]! += 1;
  }
  if (shared.length * MIN_EVENTS_PER_VALUE > own.length) return { codes, values, distinct: undefined };
  const used = Int32Array.from(shared.filter((_, at) => counts[at]! > 0));
  return { codes, values, distinct: { codes: used, counts: counts.filter((count) => count > 0) } };
}

const STORED: Readonly<Record<string, string>> = {
  type: "types",
  source: "sources",
  subject: "subjects",
  severity: "severities",
  tags: "tags",
};

/** The column of events.row_group that stores an attribute. All extensions share one. */
export function storedIn(name: ColumnName): string {
  return STORED[name] ?? "extension_values";
}

interface StoredGroup extends Pick<RowGroup, "events" | "first" | "last"> {
  readonly id: string;
  readonly day: string;
  /** Null unless they were asked for. */
  readonly times: Buffer | null;
  /** The parts, in the requested order. */
  readonly [part: `c${number}`]: Buffer | null;
}

function readParts(
  db: Database,
  { ids, timed, parts }: Wanted,
  signal: AbortSignal | undefined,
): Promise<readonly StoredGroup[]> {
  const parameters = createParameters();
  const { bind } = parameters;
  const values = parts.map((part) => {
    // An unlisted term is known to be absent only if the group kept all its terms.
    if (typeof part === "number")
      return `(select case when slot is not null then substring(term_events from 2 * coalesce(term_ends[slot - 1], 0) + 1
        for 2 * (term_ends[slot] - coalesce(term_ends[slot - 1], 0))) when least_events = 1 then ''::bytea end
      from array_position(terms, ${bind(part, "int4")}) as slot)`;
    if (isPayloadName(part))
      return `(select substring(payload_columns from coalesce(payload_ends[slot - 1], 0) + 1 for payload_ends[slot] - coalesce(payload_ends[slot - 1], 0))
      from coalesce(array_position(payload_names, ${bind(part, "text")}), array_position(payload_names, '${OTHER_PATHS}')) as slot)`;
    if (!part.startsWith("ext.")) return storedIn(part);
    return `extension_values[array_position(extensions, ${bind(part.slice("ext.".length), "text")})]`;
  });
  const columns = values.map((value, index) => `, ${value} as c${index}`).join("");
  const text = `select id, (extract(epoch from day) * 1000000)::numeric(24, 0) as day, events,
      (extract(epoch from first_time - day) * 1000000)::float8 as first, (extract(epoch from last_time - day) * 1000000)::float8 as last,
      case when id = any(${bind(timed, "uuid[]")}) then times end as times${columns}
    from events.row_group where id = any(${bind(ids, "uuid[]")})`;
  return read<StoredGroup>(db, parameters.statement(text), signal);
}
