import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { type RowIndexes } from "./row-indexes.ts";
import { decodeColumn, type StoredColumn, toFloat64s, toUint16s } from "./columns.ts";
import { type Column, type ColumnName, type Part, type RowGroup } from "./filter.ts";

/** A process's cache of one database's row groups. Groups never change, and recent days are queried repeatedly. */
export interface GroupCache {
  /** The groups read so far, by id. */
  readonly groups: Map<string, CachedGroup>;
  /** One dictionary per column, shared by all groups, so that values are counted by code rather than by string. */
  readonly dictionaries: Map<ColumnName, Dictionary>;
  bytes: number;
}

interface CachedGroup extends RowGroup {
  readonly columns: Map<ColumnName, Column | undefined>;
  readonly terms: Map<number, RowIndexes | undefined>;
}

interface Dictionary {
  readonly values: string[];
  readonly codes: Map<string, number>;
}

/**
 * Above this size the whole cache is dropped, because values cannot be evicted from a dictionary. A million events with
 * seven facets take about 70 MiB.
 */
const MAX_CACHE_BYTES = 128 * 1024 * 1024;
/** The memory overhead of a group or part, and of a value. */
const PART_BYTES = 300;
const VALUE_BYTES = 70;

const caches = new WeakMap<Database, GroupCache>();

/** A database's cache. A query must keep using the instance it first got, because codes differ between instances. */
export function cacheOf(db: Database): GroupCache {
  const cache = caches.get(db);
  if (cache !== undefined && cache.bytes <= MAX_CACHE_BYTES) return cache;
  const fresh: GroupCache = { groups: new Map(), dictionaries: new Map(), bytes: 0 };
  caches.set(db, fresh);
  return fresh;
}

/** The number of groups read per statement. Decoding them blocks the event loop. */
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
  const lacks = (id: string, part: Part): boolean => partsOf(groups.get(id), part)?.has(part) !== true;
  const isComplete = (id: string): boolean =>
    groups.has(id) && parts.every((part) => partsOf(groups.get(id), part)!.get(part) !== undefined);
  const incomplete = ids.filter((id) => !isComplete(id));
  for (let at = 0; at < incomplete.length; at += BATCH_SIZE) {
    const batch = incomplete.slice(at, at + BATCH_SIZE);
    const unknown = batch.filter((id) => !groups.has(id));
    const missing = parts.filter((part) => batch.some((id) => lacks(id, part)));
    if (unknown.length + missing.length > 0)
      for (const stored of await readParts(db, { ids: batch, unknown, parts: missing }, signal))
        addParts(cache, stored, missing);
    if (!batch.every(isComplete)) return undefined;
  }
  return ids.map((id) => groups.get(id)!);
}

function partsOf(group: RowGroup | undefined, part: Part): ReadonlyMap<Part, unknown> | undefined {
  return typeof part === "number" ? group?.terms : group?.columns;
}

function addParts(cache: GroupCache, stored: StoredGroup, parts: readonly Part[]): void {
  const group = cache.groups.get(stored.id) ?? addGroup(cache, stored);
  for (const [index, part] of parts.entries()) {
    if (partsOf(group, part)!.has(part)) continue;
    const bytes = stored[`c${index}`] ?? undefined;
    if (typeof part === "number") group.terms.set(part, bytes && toUint16s(bytes));
    else if (part === "severity") group.columns.set(part, severityColumn(bytes!));
    else group.columns.set(part, bytes && shareValues(cache, part, decodeColumn(bytes, group.events)));
    cache.bytes += PART_BYTES + (typeof part === "number" ? (bytes?.length ?? 0) : 4 * group.events);
  }
}

function addGroup(cache: GroupCache, { id, day, events, first, last, times }: StoredGroup): CachedGroup {
  const group: CachedGroup = {
    events,
    day: BigInt(day),
    first,
    last,
    times: toFloat64s(times!),
    columns: new Map(),
    terms: new Map(),
  };
  cache.groups.set(id, group);
  cache.bytes += 3 * PART_BYTES + times!.length;
  return group;
}

const SEVERITIES: readonly string[] = Array.from({ length: 24 }, (_, index) => String(index + 1));

/** The severity column, whose codes are the severity numbers; 0 means none. */
export function severityColumn(numbers: ArrayLike<number>): Column {
  return { codes: new Uint32Array(numbers), values: SEVERITIES };
}

/** Re-encodes a column with the shared dictionary's codes. */
export function shareValues(cache: GroupCache, name: ColumnName, stored: StoredColumn): Column {
  const dictionary: Dictionary = cache.dictionaries.get(name) ?? { values: [], codes: new Map() };
  cache.dictionaries.set(name, dictionary);
  const { values } = dictionary;
  const known = values.length;
  const shared = new Uint32Array(stored.values.length + 1);
  let characters = 0;
  for (const [index, value] of stored.values.entries()) {
    let code = dictionary.codes.get(value);
    if (code === undefined) dictionary.codes.set(value, (code = values.push(value)));
    shared[index + 1] = code;
    characters += value.length;
  }
  // A substring keeps its whole parent string in memory.
  if (values.length > known) cache.bytes += (values.length - known) * VALUE_BYTES + 2 * characters;
  const codes = new Uint32Array(stored.codes.length);
  for (let at = 0; at < codes.length; at += 1) codes[at] = shared[stored.codes[at]!]!;
  return { codes, values };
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
  /** Null for groups that are already cached. */
  readonly times: Buffer | null;
  /** The parts, in the requested order. */
  readonly [part: `c${number}`]: Buffer | null;
}

function readParts(
  db: Database,
  {
    ids,
    unknown,
    parts,
  }: Readonly<Record<"ids" | "unknown", readonly string[]>> & { readonly parts: readonly Part[] },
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
    if (!part.startsWith("ext.")) return storedIn(part);
    return `extension_values[array_position(extensions, ${bind(part.slice("ext.".length), "text")})]`;
  });
  const columns = values.map((value, index) => `, ${value} as c${index}`).join("");
  const text = `select id, (extract(epoch from day) * 1000000)::numeric(24, 0) as day, events,
      (extract(epoch from first_time - day) * 1000000)::float8 as first, (extract(epoch from last_time - day) * 1000000)::float8 as last,
      case when id = any(${bind(unknown, "uuid[]")}) then times end as times${columns}
    from events.row_group where id = any(${bind(ids, "uuid[]")})`;
  return read<StoredGroup>(db, parameters.statement(text), signal);
}
