import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type CachedGroup, cacheOf, type GroupCache, MAX_CACHE_BYTES } from "./cache.ts";
import { hasTimes, type Part, partsOf, type RowGroup } from "./group.ts";
import { type GroupSource, type GroupToLoad } from "./listing.ts";
import { MAX_EVENT_ELEMENTS } from "./payloads/list-column.ts";
import { isListName } from "./payloads/names.ts";
import { readStoredParts, type SerializedGroup } from "./stored-parts.ts";
import { type TimePrecision } from "./times.ts";

// A query holds one batch of groups at a time, so its memory does not depend on how many groups it reads, or on whether
// they stay in the cache. Decoded values can take ten times their stored size, so one statement may give several batches.

/** The most groups that one statement reads. */
const MAX_GROUPS = 256;
/** About the most values that one statement reads. Each event has a value for each part, its time, and its elements in each list. */
const MAX_VALUES = 524_288;
/** A batch takes no more groups once its groups use this much memory. */
const BATCH_BYTES = MAX_CACHE_BYTES / 16;

/** Where groups are read from. */
type Origin = Pick<GroupSource, "db" | "readTemporary">;

/** What to load of a group. */
export interface Wanted {
  readonly parts: readonly Part[];
  readonly times: TimePrecision;
}

/** A listed group, with those of the wanted parts that it stores. */
export interface Loaded<T> {
  readonly listed: T;
  /** Undefined if the group is gone, for example after an erasure, and the cache lacks some of what is wanted. */
  readonly group: RowGroup | undefined;
}

/**
 * Yields groups in batches, in the given order. It reads and caches what the cache lacks. Only the groups of one batch are
 * sure to share their dictionaries. A group must not be used after the next batch is requested, because the cache may then
 * empty it.
 */
export async function* loadGroups<T extends GroupToLoad>(
  origin: Origin,
  groups: readonly T[],
  wantedOf: (listed: T) => Wanted,
  signal: AbortSignal | undefined,
): AsyncGenerator<readonly Loaded<T>[]> {
  let start = 0;
  while (start < groups.length) {
    const cache = cacheOf(origin.db);
    const pending = takeForStatement(groups.slice(start, start + MAX_GROUPS), cache, wantedOf);
    start += pending.length;
    using holds = new DisposableStack();
    for (const { hold } of pending) holds.use(hold);
    const areAllCached = pending.every(({ cached, wanted }) => isComplete(cached, wanted));
    if (areAllCached) {
      yield pending.map(({ listed, cached }) => ({ listed, group: cached }));
      continue;
    }
    await readMissing(origin, pending, signal);
    while (pending.length > 0) {
      using batchHolds = new DisposableStack();
      yield await decodeBatch(pending, cache, batchHolds);
    }
  }
}

/** A group on its way to a batch. It holds the cached group, so that an eviction meanwhile loses no part. */
interface Pending<T> {
  readonly listed: T;
  readonly wanted: Wanted;
  readonly cached: CachedGroup | undefined;
  readonly hold: Disposable | undefined;
  serialized?: SerializedGroup | undefined;
}

/**
 * Takes the first groups, as many as one statement may read. It also stops when the cached groups among them use the memory of
 * one batch, because a pending group keeps its cached copy in memory.
 */
function takeForStatement<T extends GroupToLoad>(
  groups: readonly T[],
  cache: GroupCache,
  wantedOf: (listed: T) => Wanted,
): Pending<T>[] {
  const taken: Pending<T>[] = [];
  let values = 0;
  let cachedBytes = 0;
  for (const listed of groups) {
    const cached = cache.groups.get(listed.id);
    const wanted = wantedOf(listed);
    const { parts } = wanted;
    taken.push({ listed, wanted, cached, hold: cached && cache.hold(cached) });
    const unreadLists = parts.filter((part) => isListName(part) && !isLoaded(cached, part)).length;
    // Only the column itself says how many elements it has, so this is the most that it can have.
    const elements = Math.min(listed.events * MAX_EVENT_ELEMENTS, MAX_ELEMENTS);
    values += listed.events * (parts.length + 1) + elements * unreadLists;
    cachedBytes += cached?.bytes ?? 0;
    if (values >= MAX_VALUES || cachedBytes >= BATCH_BYTES) break;
  }
  return taken;
}

/** Sets `serialized` for the groups that lack something, unless they are gone. */
async function readMissing<T extends GroupToLoad>(
  origin: Origin,
  pending: readonly Pending<T>[],
  signal: AbortSignal | undefined,
): Promise<void> {
  const incomplete = pending.filter(({ cached, wanted }) => !isComplete(cached, wanted));
  const stored = incomplete.filter(({ listed }) => listed.temporary === undefined);
  const temporary = incomplete.filter(({ listed }) => listed.temporary !== undefined);
  const partsMissingIn = (some: readonly Pending<T>[]): readonly Part[] => {
    const missing = some.flatMap(({ cached, wanted }) =>
      wanted.parts.filter((part) => !isLoaded(cached, part)),
    );
    return [...new Set(missing)];
  };
  const timed = stored.filter(({ cached, wanted }) => !hasPrecision(cached, wanted.times));
  const toRead = {
    ids: stored.map(({ listed }) => listed.id),
    timed: timed.map(({ listed }) => listed.id),
    parts: partsMissingIn(stored),
  };
  const temporaryGroups = temporary.map(({ listed }) => listed);
  const found = [
    ...(await readStoredParts(origin.db, toRead, signal)),
    ...((await origin.readTemporary?.(temporaryGroups, partsMissingIn(temporary))) ?? []),
  ];
  const byId = new Map(found.map((group) => [group.id, group]));
  for (const each of incomplete) each.serialized = byId.get(each.listed.id);
}

/** Removes the groups of one batch from the start of `pending`, and decodes what was read of them. Their holds go to `holds`. */
async function decodeBatch<T>(
  pending: Pending<T>[],
  cache: GroupCache,
  holds: DisposableStack,
): Promise<readonly Loaded<T>[]> {
  const batch: Loaded<T>[] = [];
  function* steps(): Generator<() => void> {
    let bytes = 0;
    while (pending.length > 0 && bytes < BATCH_BYTES) {
      const { listed, wanted, cached, hold, serialized } = pending.shift()!;
      const group = cached ?? (serialized && cache.addGroup(serialized));
      holds.use(hold ?? (group && cache.hold(group)));
      if (group !== undefined && serialized !== undefined) {
        const { times } = serialized;
        // A temporary group comes with its times anyway, and they are few.
        const keepsExactTimes = wanted.times === "exact" || serialized.isTemporary;
        if (times !== undefined && keepsExactTimes) cache.addTimes(group, times);
        else if (times !== undefined) cache.addMinutes(group, times);
        // Each part is a step, because decoding one can take several milliseconds.
        for (const [part, stored] of serialized.parts) yield () => cache.addPart(group, part, stored);
      }
      batch.push({ listed, group: isComplete(group, wanted) ? group : undefined });
      bytes += group?.bytes ?? 0;
    }
  }
  // What has been read is cached even if the query is cancelled meanwhile.
  await forEachInTurns(steps(), undefined, (step) => step());
  return batch;
}

function isComplete(group: RowGroup | undefined, { parts, times }: Wanted): boolean {
  return group !== undefined && hasPrecision(group, times) && parts.every((part) => isLoaded(group, part));
}

function hasPrecision(group: RowGroup | undefined, times: TimePrecision): boolean {
  return times === "none" || hasTimes(group) || (times === "minutes" && group?.minutes !== undefined);
}

/** Whether a group has a part, or is known not to store it. */
function isLoaded(group: RowGroup | undefined, part: Part): boolean {
  return group !== undefined && partsOf(group, part).has(part);
}
