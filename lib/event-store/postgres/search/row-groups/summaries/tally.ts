import { compareStrings } from "#core/filter/strings.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { codeRanges, Dictionary } from "../../../../row-groups/dictionary.ts";
import { type Column } from "../../../../row-groups/group.ts";
import { type RowIndexes } from "../../../../row-groups/row-indexes.ts";

/** Distinct values with their counts. */
export type Counts = ReadonlyMap<string, number>;

/** Counts the values of one column by their codes. */
export class Tally {
  /** The values that the codes stand for. */
  #values = new Dictionary();
  /** By code. */
  #counts = new Uint32Array(1);

  addRows({ codes, distinct, values }: Column, rows: RowIndexes): void {
    if (values !== this.#values) this.#recode(values);
    const counts = this.#countsOfAllCodes();
    const { length } = rows;
    if (length < codes.length) for (let at = 0; at < length; at += 1) counts[codes[rows[at]!]!]! += 1;
    else if (distinct === undefined) for (let row = 0; row < length; row += 1) counts[codes[row]!]! += 1;
    else
      for (let at = 0; at < distinct.codes.length; at += 1)
        counts[distinct.codes[at]!]! += distinct.counts[at]!;
  }

  addValue(value: string, count = 1): void {
    const [, code] = this.#values.add(Buffer.from(value));
    this.#countsOfAllCodes()[code!]! += count;
  }

  /** Whether adding a column would first have to copy more than so many values to another dictionary. */
  mustRecode({ values }: Column, moreThan: number): boolean {
    return values !== this.#values && this.#values.size > moreThan;
  }

  /** @param limit If given, returns only this many: the most frequent, with ties going to the lower value. */
  async toCounts(limit: number | undefined, signal: AbortSignal | undefined): Promise<Counts> {
    const values = this.#values;
    const counts = this.#counts;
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

  #countsOfAllCodes(): Uint32Array {
    const { size } = this.#values;
    if (size < this.#counts.length) return this.#counts;
    // Doubling keeps the copying in proportion while each batch of groups adds values.
    const larger = new Uint32Array(Math.max(size + 1, 2 * this.#counts.length));
    larger.set(this.#counts);
    this.#counts = larger;
    return larger;
  }

  /** The dictionary changes with the first column, and if the cache is replaced during a query. */
  #recode(values: Dictionary): void {
    const oldValues = this.#values;
    const oldCounts = this.#counts;
    this.#values = values;
    this.#counts = new Uint32Array(1);
    for (let code = 1; code < oldCounts.length; code += 1)
      if (oldCounts[code]! > 0) this.addValue(oldValues.get(code), oldCounts[code]);
  }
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
