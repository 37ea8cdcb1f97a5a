import { setImmediate } from "node:timers/promises";

import { INCOMPLETE_TERM } from "#core/search/terms.ts";

import { type Collector } from "./collector.ts";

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

/** SQL: an event's terms for {@link collectTerms}. The binary format takes less time to read than decimal digits. */
export const TERMS_TEXT: string = `case when cardinality(terms) <= ${MAX_TERMS} then encode(array_send(terms), 'base64') end`;

/** The kept terms and, concatenated, the row indexes of each term's events. */
export interface Terms {
  readonly minEvents: number;
  readonly terms: readonly number[];
  readonly ends: readonly number[];
  readonly rowIndexes: Uint16Array;
}

/** Inverts the {@link TERMS_TEXT} of a group's events. The result is undefined if one has incomplete terms or there are too many. */
export function collectTerms(): Collector<string | null, Terms | undefined> {
  let terms = new Int32Array(0);
  let count = 0;
  const rowEnds: number[] = [];
  let hasTooMany = false;
  return {
    add(text) {
      if (text === null || count > MAX_ALL_TERMS) hasTooMany = true;
      if (text === null || hasTooMany) return;
      // A text has more characters than terms.
      const needed = count + text.length;
      if (needed > terms.length)
        terms = new Int32Array(terms.buffer.transferToFixedLength(2 * needed * terms.BYTES_PER_ELEMENT));
      count = parseTerms(text, terms, count);
      rowEnds.push(count);
    },
    finish: async () => (hasTooMany ? undefined : await invert(terms.subarray(0, count), rowEnds)),
  };
}

const BUCKETS = 2 ** 16;

/** @param rowEnds For each event, where its terms end in `terms`. */
async function invert(terms: Int32Array, rowEnds: readonly number[]): Promise<Terms | undefined> {
  if (terms.includes(INCOMPLETE_TERM)) return undefined;
  const minEvents = rowEnds.length <= SMALL_GROUP_ROWS ? 1 : Math.ceil(rowEnds.length / RARE_TERM_RATIO);
  // Most distinct terms are ids that occur once. Counting by their low bits first keeps them out of the map.
  const upperCounts = new Uint32Array(BUCKETS);
  for (const term of terms) upperCounts[term & (BUCKETS - 1)]! += 1;
  const rowsByTerm = new Map<number, number[]>();
  let at = 0;
  for (const [rowIndex, end] of rowEnds.entries()) {
    if (rowIndex % ROWS_PER_TURN === 0) await setImmediate();
    for (; at < end; at += 1) {
      const term = terms[at]!;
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

// The binary format of an array with one dimension: a header, and then each element's length and value. An empty array
// has a shorter header.
const HEADER_BYTES = 20;
const LENGTH_BYTES = 4;
const ELEMENT_BYTES = 8;
const decoded = Buffer.alloc(HEADER_BYTES + MAX_TERMS * ELEMENT_BYTES);
const decodedView = new DataView(decoded.buffer, decoded.byteOffset, decoded.length);

/** Writes the terms of a {@link TERMS_TEXT} at `start`, and returns the index after them. */
function parseTerms(text: string, into: Int32Array, start: number): number {
  const length = decoded.write(text, "base64");
  let end = start;
  for (let at = HEADER_BYTES; at < length; at += ELEMENT_BYTES) {
    into[end] = decodedView.getInt32(at + LENGTH_BYTES);
    end += 1;
  }
  return end;
}
