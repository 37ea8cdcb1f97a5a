import { createGlob } from "#core/filter/strings.ts";
import { type Database } from "#postgres/db/pool.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { cacheOf, MAX_CACHE_BYTES } from "../../../row-groups/cache.ts";
import { codeRanges, ENTRY_BYTES } from "../../../row-groups/dictionary.ts";
import { type Codes, hasPart, hasTimes, millisIn } from "../../../row-groups/group.ts";
import { loadGroups } from "../../../row-groups/load.ts";

/** A row group, with the stored size of its subjects. */
interface SizedGroup extends Readonly<Record<"events" | "bytes", number>> {
  readonly id: string;
}

/** With a larger dictionary than this for each event, PostgreSQL searches the groups' own subjects faster. */
const MAX_VALUES_PER_EVENT = 10;
/** If more subjects contain the text, the first few groups fill a page. */
const MAX_CANDIDATES = 5_000;
/** A search caches subjects and times up to this much memory. */
const MAX_CACHED_BYTES = MAX_CACHE_BYTES / 2;
/** The memory of an event's time and code, and of its subject's entry in the dictionary if no other event has it. */
const EVENT_BYTES = 12 + ENTRY_BYTES;

/**
 * Searches the groups whose subjects are cached for a glob, in order, until it has over `limit` matches. Returns the times
 * of the matches in milliseconds, by the id of each group that it has searched.
 */
export async function findInCache(
  db: Database,
  runs: readonly string[],
  listed: readonly SizedGroup[],
  limit: number,
  signal: AbortSignal | undefined,
): Promise<ReadonlyMap<string, readonly number[]>> {
  const cache = cacheOf(db);
  const found = new Map<string, readonly number[]>();
  // Groups that are loaded from now on may have codes that are not examined below.
  const cached = listed
    .flatMap(({ id }) => cache.groups.get(id) ?? [])
    .filter((group) => hasTimes(group) && hasPart(group, "subject"));
  const values = cache.dictionaries.get("subject");
  const events = cached.reduce((sum, group) => sum + group.events, 0);
  if (values === undefined || values.size > events * MAX_VALUES_PER_EVENT) return found;

  const results = new Int8Array(values.size + 1);
  const longest = Buffer.from(runs.reduce((a, b) => (b.length > a.length ? b : a)));
  const candidates: number[] = [];
  await forEachInTurns(codeRanges(values.size), signal, (range) =>
    candidates.push(...values.containing(longest, range, MAX_CANDIDATES + 1 - candidates.length)),
  );
  if (candidates.length > MAX_CANDIDATES) return found;
  const matches = createGlob(runs);
  await forEachInTurns(candidates, signal, (code) => (results[code] = matches(values.get(code)) ? 1 : 0));

  let total = 0;
  await forEachInTurns(cached, signal, (group) => {
    // The group may have been evicted and emptied meanwhile.
    if (total > limit || !hasPart(group, "subject")) return;
    const rows = rowsWith(results, group.columns.get("subject")!.codes);
    found.set(group.id, rows.map(millisIn(group)));
    total += rows.length;
  });
  return found;
}

/** The rows whose code has the result 1. Few do, so this is faster than the branch-free `filterByCode`. */
function rowsWith(results: Int8Array, codes: Codes): readonly number[] {
  const rows: number[] = [];
  const { length } = codes;
  for (let row = 0; row < length; row += 1) if (results[codes[row]!] === 1) rows.push(row);
  return rows;
}

/** Starts to cache the subjects of the first of these groups, as many as fit, unless an earlier call is still at work. */
export function cacheSubjects(db: Database, groups: readonly SizedGroup[]): void {
  const cache = cacheOf(db);
  if (cache.isLoading) return;
  let bytes = 0;
  const first = groups.filter(
    (group) => (bytes += group.bytes + group.events * EVENT_BYTES) <= MAX_CACHED_BYTES,
  );
  async function load(): Promise<void> {
    const batches = loadGroups({ db }, first, () => ({ parts: ["subject"], times: "exact" }), undefined);
    while (!(await batches.next()).done) continue;
  }
  cache.isLoading = true;
  void load()
    // The next query reports any database error.
    .catch(() => undefined)
    .finally(() => (cache.isLoading = false));
}
