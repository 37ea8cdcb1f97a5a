/** A selection vector: ascending row indexes within a row group. Never modified once created. */
export type RowIndexes = Uint16Array;

const ALL: RowIndexes = Uint16Array.from({ length: 2 ** 16 }, (_, row) => row);
/** Results are collected here and then copied, so each allocates only the memory it needs. */
const SCRATCH = new Uint16Array(ALL.length);

/** All rows of a group of up to 65,536 events. */
export function allRows(events: number): RowIndexes {
  return ALL.subarray(0, events);
}

/** The rows that pass a test, which must not call the functions of this file. It is faster than `filter`. */
export function filterRows(rows: RowIndexes, test: (row: number) => boolean): RowIndexes {
  let count = 0;
  for (let at = 0; at < rows.length; at += 1) if (test(rows[at]!)) SCRATCH[count++] = rows[at]!;
  return SCRATCH.slice(0, count);
}

/** The rows that are also in `others`. */
export function within(rows: RowIndexes, others: RowIndexes): RowIndexes {
  return filterByMembership(rows, others, true);
}

/** The rows that are not in `others`. */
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

/**
 * The rows whose code has the result 1; undefined if any has -1 (not evaluated yet). Branch-free, because it visits
 * every event.
 */
export function filterByCode(
  rows: RowIndexes,
  codes: ArrayLike<number>,
  results: Int8Array,
): RowIndexes | undefined {
  const { length } = rows;
  const kept = SCRATCH;
  let count = 0;
  let all = 0;
  // The first condition of a filter gets all rows, which need not be looked up.
  if (length === codes.length) {
    for (let row = 0; row < length; row += 1) {
      const result = results[codes[row]!]!;
      kept[count] = row;
      count += result & 1;
      all |= result;
    }
  } else {
    for (let at = 0; at < length; at += 1) {
      const row = rows[at]!;
      const result = results[codes[row]!]!;
      kept[count] = row;
      count += result & 1;
      all |= result;
    }
  }
  return all < 0 ? undefined : kept.slice(0, count);
}

/** Both ends are inclusive. */
export type NumberRange = Readonly<Record<"min" | "max", number>>;

/** The rows whose number is in a range, which NaN never is. Branch-free too. */
export function filterByRange(
  rows: RowIndexes,
  numbers: ArrayLike<number>,
  { min, max }: NumberRange,
): RowIndexes {
  const { length } = rows;
  let count = 0;
  for (let at = 0; at < length; at += 1) {
    const row = rows[at]!;
    const number = numbers[row]!;
    SCRATCH[count] = row;
    count += +(number >= min) & +(number <= max);
  }
  return SCRATCH.slice(0, count);
}
