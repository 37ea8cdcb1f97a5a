import { getHeapStatistics } from "node:v8";

import { free } from "#core/aggregate/memory.ts";
import { type Database } from "#postgres/db/pool.ts";

import { toFloat64s, toUint16s } from "./columns.ts";
import { Dictionary, ENTRY_BYTES } from "./dictionary.ts";
import {
  type Codes,
  type Column,
  type ColumnName,
  hasTimes,
  type Part,
  partsOf,
  type RowGroup,
} from "./group.ts";
import { PayloadColumn } from "./payloads/column.ts";
import { PayloadList } from "./payloads/list-column.ts";
import { isListName, isPayloadName, type ListName, type PayloadName } from "./payloads/names.ts";
import { type RowIndexes } from "./row-indexes.ts";
import { type MinuteRuns, toMinuteRuns } from "./times.ts";

/**
 * The limit on a cache, inside and outside the JavaScript heap together. It is a share of the heap, because a cache of
 * long numbers lies almost wholly there. A million events with seven facets take about 15 MiB, and up to 60 more if each
 * has its own subject.
 */
export const MAX_CACHE_BYTES: number = Math.min(
  128 * 1024 * 1024,
  Math.floor(getHeapStatistics().heap_size_limit / 4),
);
/** About this share of a full cache remains after an eviction. */
const KEPT_SHARE = 0.9;
/** A temporary group is of no use once the workers have grouped its events, so only the newest are kept. */
const MAX_TEMPORARY_GROUPS = 2_048;
/** The memory of a group without parts, including its id. */
const GROUP_BYTES = 1_400;
/** The memory of a typed array besides its elements, including the object or map entry that refers to it. */
const ARRAY_BYTES = 300;

/** What a group has before any of its parts are loaded. */
export interface GroupHeader extends Pick<RowGroup, "events" | "day" | "first" | "last"> {
  readonly id: string;
  readonly isTemporary: boolean;
}

/** A group to which a {@link GroupCache} adds parts. It is emptied once it is evicted and no query holds it. */
export interface CachedGroup extends RowGroup {
  readonly id: string;
  times: Float64Array;
  minutes: MinuteRuns | undefined;
  /** The memory that it takes, without the dictionaries. */
  bytes: number;
  /** The number of holds on it. */
  holds: number;
  readonly columns: Map<ColumnName, Column | undefined>;
  readonly terms: Map<number, RowIndexes | undefined>;
  readonly payloads: Map<PayloadName, PayloadColumn | undefined>;
  readonly lists: Map<ListName, PayloadList | undefined>;
}

/** A process's cache of one database's row groups. Groups never change, and recent days are queried repeatedly. */
export class GroupCache {
  /** The groups by id. Adding anything to the cache may evict any of them. */
  readonly groups: Map<string, CachedGroup> = new Map();
  /** One dictionary per column, shared by all groups, so that values are counted by code rather than by string. */
  readonly dictionaries: Map<ColumnName, Dictionary> = new Map();
  /** Whether subjects are being loaded in the background. */
  isLoading = false;
  /** Oldest first. */
  readonly #temporary = new Set<CachedGroup>();
  #maxBytes = MAX_CACHE_BYTES;
  #groupBytes = 0;

  get maxBytes(): number {
    return this.#maxBytes;
  }

  get dictionaryBytes(): number {
    let bytes = 0;
    for (const dictionary of this.dictionaries.values()) bytes += dictionary.bytes;
    return bytes;
  }

  /** The memory that it takes. Only the dictionaries alone can exceed the limit. */
  get bytes(): number {
    return this.#groupBytes + this.dictionaryBytes;
  }

  /** Changes the limit, and evicts what exceeds it. */
  resize(maxBytes: number): void {
    this.#maxBytes = maxBytes;
    this.#evictIfFull();
  }

  /** Returns the group with the header's id, and adds it if it is new. */
  addGroup({ id, events, day, first, last, isTemporary }: GroupHeader): CachedGroup {
    const known = this.groups.get(id);
    if (known !== undefined) return known;
    const parts = {
      times: NO_TIMES,
      minutes: undefined,
      columns: new Map(),
      terms: new Map(),
      payloads: new Map(),
      lists: new Map(),
    };
    const group = { id, events, day, first, last, bytes: 0, holds: 0, ...parts };
    this.groups.set(id, group);
    if (isTemporary) this.#temporary.add(group);
    if (this.#temporary.size > MAX_TEMPORARY_GROUPS) this.#evict(this.#temporary.values().next().value!);
    this.#grow(group, GROUP_BYTES);
    return group;
  }

  /** Lets a query go on using a group even if it is evicted. Disposing of the hold more than once is harmless. */
  hold(group: CachedGroup): Disposable {
    group.holds += 1;
    const hold = new DisposableStack();
    hold.defer(() => {
      group.holds -= 1;
      if (group.holds === 0 && this.groups.get(group.id) !== group) empty(group);
    });
    return hold;
  }

  /** Decodes a group's times, unless it has them. */
  addTimes(group: CachedGroup, bytes: Buffer): void {
    if (hasTimes(group)) return;
    group.times = toFloat64s(bytes);
    this.#grow(group, sizeOf(group.times));
  }

  /** Decodes only the minutes of a group's times, unless it has them. */
  addMinutes(group: CachedGroup, bytes: Buffer): void {
    if (group.minutes !== undefined) return;
    group.minutes = toMinuteRuns(toFloat64s(bytes));
    this.#grow(group, sizeOf(group.minutes.minutes) + sizeOf(group.minutes.ends));
  }

  /** Decodes a part of a group, unless it has that part. Without `bytes`, it notes that the part is not stored. */
  addPart(group: CachedGroup, part: Part, bytes: Buffer | undefined): void {
    if (partsOf(group, part).has(part)) return;
    if (isPayloadName(part)) {
      const column = bytes && new PayloadColumn(bytes, group.events);
      group.payloads.set(part, column);
      this.#grow(group, column?.bytes ?? ARRAY_BYTES);
    } else if (isListName(part)) {
      const list = bytes && new PayloadList(bytes, group.events);
      group.lists.set(part, list);
      this.#grow(group, list?.bytes ?? ARRAY_BYTES);
    } else if (typeof part === "number") {
      const rows = bytes && toUint16s(bytes);
      group.terms.set(part, rows);
      this.#grow(group, sizeOf(rows));
    } else {
      const column = bytes && this.#decodeColumn(part, bytes, group.events);
      group.columns.set(part, column);
      const counts = column?.distinct ? sizeOf(column.distinct.codes) + sizeOf(column.distinct.counts) : 0;
      this.#grow(group, sizeOf(column?.codes) + counts);
    }
  }

  /** Decodes a serialized attribute with the codes of its shared dictionary. */
  #decodeColumn(name: ColumnName, bytes: Buffer, events: number): Column {
    if (name === "severity")
      return { ...toCodes(new Uint16Array(bytes), SEVERITY_CODES), values: SEVERITIES, valueBytes: 0 };
    const dictionary = this.dictionaries.getOrInsertComputed(name, () => new Dictionary());
    const text = bytes.subarray(2 * events);
    const sharedCodes = dictionary.add(text);
    const valueBytes = text.length + ENTRY_BYTES * sharedCodes.length;
    return {
      ...toCodes(toUint16s(bytes.subarray(0, 2 * events)), sharedCodes),
      values: dictionary,
      valueBytes,
    };
  }

  #grow(group: CachedGroup, bytes: number): void {
    group.bytes += bytes;
    if (this.groups.get(group.id) === group) this.#groupBytes += bytes;
    this.#evictIfFull();
  }

  /**
   * Groups are evicted at random, because a query that does not quite fit reads its groups in the same order each time,
   * and would find none of them if the least recently used went first.
   */
  #evictIfFull(): void {
    if (this.bytes <= this.#maxBytes) return;
    const keptBytes = Math.max(0, KEPT_SHARE * this.#maxBytes - this.dictionaryBytes);
    const candidates = [...this.groups.values()];
    while (this.#groupBytes > keptBytes) {
      const index = Math.floor(Math.random() * candidates.length);
      this.#evict(candidates[index]!);
      candidates[index] = candidates.at(-1)!;
      candidates.pop();
    }
  }

  #evict(group: CachedGroup): void {
    this.groups.delete(group.id);
    this.#temporary.delete(group);
    this.#groupBytes -= group.bytes;
    if (group.holds === 0) empty(group);
  }
}

/**
 * Removes a group's parts, and frees its largest arrays at once. The garbage collector would leave them until its next
 * full collection.
 */
function empty(group: CachedGroup): void {
  if (hasTimes(group)) free(group.times);
  for (const column of group.columns.values()) if (column !== undefined) free(column.codes);
  for (const column of group.payloads.values()) column?.free();
  group.times = NO_TIMES;
  group.minutes = undefined;
  for (const parts of [group.columns, group.terms, group.payloads, group.lists]) parts.clear();
}

const caches = new WeakMap<object, GroupCache>();

/**
 * A database's cache. Values cannot be evicted from a dictionary, so a new cache replaces one whose dictionaries take half
 * of its limit. The old one still decodes groups for the queries that need its codes, but keeps none.
 */
export function cacheOf(db: Database): GroupCache {
  // Searches and aggregations have separate pools, and a cache for each would take twice the memory.
  const key = db.server ?? db;
  const current = caches.get(key);
  if (current !== undefined && current.dictionaryBytes <= current.maxBytes / 2) return current;
  current?.resize(0);
  const replacement = new GroupCache();
  caches.set(key, replacement);
  return replacement;
}

const NO_TIMES = new Float64Array(0);

function sizeOf(array: ArrayBufferView | undefined): number {
  return ARRAY_BYTES + (array?.byteLength ?? 0);
}

/** The codes of the severity column are the severity numbers, and 0 means none. */
const SEVERITIES = new Dictionary();
const SEVERITY_CODES = SEVERITIES.add(
  Buffer.from(Array.from({ length: 24 }, (_, index) => index + 1).join("\0")),
);

/** A column's counts are kept if it has at least this many events for each value. */
const MIN_EVENTS_PER_VALUE = 4;

/** @param shared The dictionary's code for each of the group's own codes. */
function toCodes(own: Uint16Array, shared: readonly number[]): Pick<Column, "codes" | "distinct"> {
  const highest = shared.reduce((a, b) => Math.max(a, b));
  const codes = createCodes(highest, own.length);
  const counts = new Uint16Array(shared.length);
  for (let at = 0; at < own.length; at += 1) {
    codes[at] = shared[own[at]!]!;
    counts[own[at]!]! += 1;
  }
  if (shared.length * MIN_EVENTS_PER_VALUE > own.length) return { codes, distinct: undefined };
  const used = shared.filter((_, at) => counts[at]! > 0);
  const distinct = { codes: createCodes(highest, used.length), counts: counts.filter((count) => count > 0) };
  distinct.codes.set(used);
  return { codes, distinct };
}

function createCodes(highest: number, length: number): Codes {
  if (highest < 2 ** 8) return new Uint8Array(length);
  return highest < 2 ** 16 ? new Uint16Array(length) : new Int32Array(length);
}
