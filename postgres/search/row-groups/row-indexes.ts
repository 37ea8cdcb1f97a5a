/** Some events of a row group, by their places in it, rising: a selection vector. Never changed once it is made. */
export type RowIndexes = Uint16Array;

const ALL: RowIndexes = Uint16Array.from({ length: 2 ** 16 }, (_, row) => row);
/** Where places are collected, so that only as much memory is taken as they need. */
const SCRATCH = new Uint16Array(ALL.length);

/** All of so many events, 65,536 at most. */
export function allRows(events: number): RowIndexes {
  return ALL.subarray(0, events);
}

/** Those of some places that are among others too. */
export function within(rows: RowIndexes, others: RowIndexes): RowIndexes {
  return filterByMembership(rows, others, true);
}

/** Those of some places that are not among others. */
export function without(rows: RowIndexes, others: RowIndexes): RowIndexes {
  return filterByMembership(rows, others, false);
}

function filterByMembership(rows: RowIndexes, others: RowIndexes, areKept: boolean): RowIndexes {
  let count = 0;
  let other = 0;
  for (let at = 0; at < rows.length; at += 1) {
    const row = rows[at]!;
    while (other < others.length && others[other]! < row) other += 1;
    if ((other < others.length && others[other] === row) === areKept) SCRATCH[count++] = row;
  }
  return SCRATCH.slice(0, count);
}

/** Those of some places whose codes have the answer 1, not 0; undefined where one has -1, which is none. Without a branch, as this goes through all events. */
export function filterByCode(
  rows: RowIndexes,
  codes: Uint32Array,
  results: Int8Array,
): RowIndexes | undefined {
  const { length } = rows;
  const kept = SCRATCH;
  let count = 0;
  let all = 0;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    const result = results[codes[row]!]!;
    kept[count] = row;
    count += result & 1;
    all |= result;
  }
  return all < 0 ? undefined : kept.slice(0, count);
}
