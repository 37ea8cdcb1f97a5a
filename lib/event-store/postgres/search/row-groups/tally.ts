import { compareStrings } from "#core/filter/strings.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { codeRanges } from "./dictionary.ts";
import { type Column, type ColumnName } from "./filter.ts";
import { type RowIndexes } from "./row-indexes.ts";
import { type GroupMatches } from "./search.ts";

/** Distinct values with their counts. */
export type Counts = ReadonlyMap<string, number>;

/**
 * Counts the values of one field among a set's matches.
 *
 * @param limit If given, returns only this many: the most frequent, with ties going to the lower value.
 */
export async function tally(
  found: readonly GroupMatches[],
  name: ColumnName,
  limit?: number,
  signal?: AbortSignal,
): Promise<Counts> {
  if (found.length === 0) return new Map();
  const { values } = found[0]!.group.columns.get(name)!;
  const counts = new Int32Array(values.size + 1);
  await forEachInTurns(found, signal, ({ group, rows }) => addCounts(counts, group.columns.get(name)!, rows));
  const byRank = (a: number, b: number): number => counts[b]! - counts[a]! || values.compare(a, b);
  let kept: number[] = [];
  /** The last of `limit` codes that are known to rank before any that is left out. */
  let last: number | undefined;
  await forEachInTurns(codeRanges(counts.length - 1), signal, ([first, end]) => {
    for (let code = first; code <= end; code += 1) {
      if (counts[code] === 0 || (last !== undefined && byRank(code, last) > 0)) continue;
      kept.push(code);
      if (limit === undefined || kept.length <= 2 * limit) continue;
      kept = kept.toSorted(byRank).slice(0, limit);
      last = kept.at(-1);
    }
  });
  if (limit !== undefined) kept = kept.toSorted(byRank).slice(0, limit);
  const byValue = new Map<string, number>();
  await forEachInTurns(kept, signal, (code) => byValue.set(values.get(code), counts[code]!));
  return byValue;
}

function addCounts(counts: Int32Array, { codes, distinct }: Column, rows: RowIndexes): void {
  const { length } = rows;
  if (length < codes.length) for (let at = 0; at < length; at += 1) counts[codes[rows[at]!]!]! += 1;
  else if (distinct === undefined) for (let row = 0; row < length; row += 1) counts[codes[row]!]! += 1;
  else
    for (let at = 0; at < distinct.codes.length; at += 1)
      counts[distinct.codes[at]!]! += distinct.counts[at]!;
}

/** The top values, most frequent first, with ties ordered by value. */
export function mostFrequent(
  counts: Counts,
  limit: number,
  compare: (a: string, b: string) => number = compareStrings,
): readonly { readonly value: string; readonly count: number }[] {
  const top: { readonly value: string; readonly count: number }[] = [];
  for (const [value, count] of counts) {
    const last = top[limit - 1];
    if (
      last !== undefined &&
      (count < last.count || (count === last.count && compare(value, last.value) > 0))
    )
      continue;
    const at = top.findIndex(
      (each) => each.count < count || (each.count === count && compare(value, each.value) < 0),
    );
    top.splice(at < 0 ? top.length : at, 0, { value, count });
    if (top.length > limit) top.pop();
  }
  return top;
}

/** The total number of matches. */
export function countMatches(found: readonly GroupMatches[]): number {
  return found.reduce((sum, { rows }) => sum + rows.length, 0);
}
