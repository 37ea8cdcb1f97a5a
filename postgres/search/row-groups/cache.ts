import { createParameters } from "../../db/parameters.ts";
import { type RowIndexes } from "./row-indexes.ts";
import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";
import { decodeColumn, type StoredColumn, toFloat64s, toUint16s } from "./columns.ts";
import { type Column, type ColumnName, type Part, type RowGroup } from "./filter.ts";

/** What a process keeps of the groups of a database: a group never changes, and people ask about the last days again and again. */
export interface GroupCache {
  /** By their ids, as far as they were read. */
  readonly groups: Map<string, CachedGroup>;
  /** Of each column the values of all groups, so that these are counted by their codes alone: by their texts it took a third of the time. */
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

/** With more bytes it begins anew, as no value can leave a dictionary. A million events with seven facets take some 70 MiB. */
const MAX_CACHE_BYTES = 128 * 1024 * 1024;
/** What a group or a part of it, and a value, take beside their contents. */
const PART_BYTES = 300;
const VALUE_BYTES = 70;

const caches = new WeakMap<Database, GroupCache>();

/** What is kept of a database. A question stays with the one that it was given, whose codes are its own. */
export function cacheOf(db: Database): GroupCache {
  const cache = caches.get(db);
  if (cache !== undefined && cache.bytes <= MAX_CACHE_BYTES) return cache;
  const fresh: GroupCache = { groups: new Map(), dictionaries: new Map(), bytes: 0 };
  caches.set(db, fresh);
  return fresh;
}

/** Groups that one statement reads: while they are taken in, the process does nothing else. */
const BATCH_SIZE = 16;

/** The groups with these parts; undefined where one is gone, as with a month that retention took out, or does not tell of one. */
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

/** The column of severity numbers, which are its codes; 0 for none. */
export function severityColumn(numbers: ArrayLike<number>): Column {
  return { codes: new Uint32Array(numbers), values: SEVERITIES };
}

/** A column by the codes that its values have in all groups. */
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
  // One value keeps all of the text that it was cut out of.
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

/** The column of events.row_group that has a column of the events, and perhaps others. */
export function storedIn(name: ColumnName): string {
  return STORED[name] ?? "extension_values";
}

interface StoredGroup extends Pick<RowGroup, "events" | "first" | "last"> {
  readonly id: string;
  readonly day: string;
  /** Null of those that are known. */
  readonly times: Buffer | null;
  /** The parts, in the order asked for. */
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
    // Of a term that is in none of the lists it is known only in some groups that no event has it.
    if (typeof part === "number")
      return `(select case when place is not null then substring(term_events from 2 * coalesce(term_ends[place - 1], 0) + 1
        for 2 * (term_ends[place] - coalesce(term_ends[place - 1], 0))) when least_events = 1 then ''::bytea end
      from array_position(terms, ${bind(part, "int4")}) as place)`;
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
