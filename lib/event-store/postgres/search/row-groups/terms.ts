import { setImmediate } from "node:timers/promises";

import { INCOMPLETE_TERM } from "#core/search/terms.ts";

/**
 * A group omits terms that occur in fewer than one in this many of its events; keeping all would take 250 bytes per
 * event. Small groups, such as those of late events, keep every term, or few terms could be looked up in them.
 */
export const RARE_TERM_RATIO = 512;
const SMALL_GROUP_ROWS = 1_024;

/** The term limits per event and per group, which limit a step's memory. A group that exceeds either stores no terms. */
const MAX_TERMS = 1_024;
const MAX_ALL_TERMS = 2_000_000;

/** A whole group takes tens of milliseconds, in which the process would neither store nor deliver. */
const ROWS_PER_TURN = 1_024;

/** SQL: an event's terms for {@link collectTerms}. */
export const TERMS_TEXT: string = `case when cardinality(terms) <= ${MAX_TERMS} then terms::text end`;

/** The kept terms and, concatenated, the row indexes of each term's events. */
export interface Terms {
  readonly minEvents: number;
  readonly terms: readonly number[];
  readonly ends: readonly number[];
  readonly rowIndexes: Uint16Array;
}

/** Inverts the {@link TERMS_TEXT} of a group's events. Returns undefined if one has incomplete terms or there are too many. */
export async function collectTerms(texts: readonly (string | null)[]): Promise<Terms | undefined> {
  const all = await parseTerms(texts);
  if (all === undefined || all.terms.includes(INCOMPLETE_TERM)) return undefined;
  const minEvents = texts.length <= SMALL_GROUP_ROWS ? 1 : Math.ceil(texts.length / RARE_TERM_RATIO);
  // Most distinct terms are ids that occur once. Counting by their low bits first keeps them out of the map.
  const upperCounts = new Uint32Array(BUCKETS);
  for (const term of all.terms) upperCounts[term & (BUCKETS - 1)]! += 1;
  const rowsByTerm = new Map<number, number[]>();
  let at = 0;
  for (const [rowIndex, end] of all.ends.entries()) {
    if (rowIndex % ROWS_PER_TURN === 0) await setImmediate();
    for (; at < end; at += 1) {
      const term = all.terms[at]!;
      if (upperCounts[term & (BUCKETS - 1)]! < minEvents) continue;
      const rows = rowsByTerm.get(term);
      if (rows === undefined) rowsByTerm.set(term, [rowIndex]);
      else rows.push(rowIndex);
    }
  }
  const kept = [...rowsByTerm].filter(([, rows]) => rows.length >= minEvents);
  let total = 0;
  const ends = kept.map(([, rows]) => (total += rows.length));
  const rowIndexes = new Uint16Array(total);
  for (const [index, [, rows]] of kept.entries()) rowIndexes.set(rows, ends[index]! - rows.length);
  return { minEvents, terms: kept.map(([term]) => term), ends, rowIndexes };
}

const BUCKETS = 2 ** 16;
const [MINUS, DIGIT_ZERO, DIGIT_NINE] = [0x2d, 0x30, 0x39];

/** Parses PostgreSQL array literals such as `{1,-2}` into one list, several times faster than `split`. */
async function parseTerms(
  texts: readonly (string | null)[],
): Promise<{ readonly terms: Int32Array; readonly ends: readonly number[] } | undefined> {
  let terms = new Int32Array(texts.length * TYPICAL_TERMS);
  const ends: number[] = [];
  let count = 0;
  for (const text of texts) {
    if (text === null || count > MAX_ALL_TERMS) return undefined;
    if (ends.length % ROWS_PER_TURN === 0) await setImmediate();
    if (count + MAX_TERMS > terms.length) {
      const larger = new Int32Array(2 * (count + MAX_TERMS));
      larger.set(terms);
      terms = larger;
    }
    let value = 0;
    let sign = 1;
    for (let at = 1; text.length > 2 && at < text.length; at += 1) {
      const unit = text.charCodeAt(at);
      if (unit >= DIGIT_ZERO && unit <= DIGIT_NINE) value = (value * 10 + unit - DIGIT_ZERO) | 0;
      else if (unit === MINUS) sign = -1;
      else {
        terms[count++] = sign * value;
        value = 0;
        sign = 1;
      }
    }
    ends.push(count);
  }
  return { terms: terms.subarray(0, count), ends };
}

const TYPICAL_TERMS = 48;
