import { type Batch, GAP, GAP_COMBINATIONS } from "./columns.ts";
import { MAX_GROUPS } from "./limits.ts";

// The loops over a batch's rows. They fill arrays that all aggregations share, and then hand each group one subtotal. V8
// compiles a loop over a constant array to much faster code. Sharing is safe, because adding never pauses and each use resets
// what it has written. The loops do not branch on whether an event has a field, because the processor cannot predict that.

/** The totals of one or more scaled integers. */
export type Subtotal = Readonly<Record<"count" | "sum" | "min" | "max", number>>;

/** By the index of a group. */
const COUNTS = new Int32Array(MAX_GROUPS);
const SUMS = new Float64Array(MAX_GROUPS);
const MINS = new Float64Array(MAX_GROUPS).fill(Infinity);
const MAXES = new Float64Array(MAX_GROUPS).fill(-Infinity);
/** For each group, the number of rows with each combination of gaps. */
const EVENTS = new Int32Array(GAP_COMBINATIONS * MAX_GROUPS);
/** Has room for a number for each row. */
let scratch = new Int32Array(0);

/**
 * Adds up the scaled integers that are below a limit, whatever their sign, and marks the rows without a value. Returns
 * whether those were all the rows.
 *
 * @param take is called for each group that has such a number. It may throw.
 */
export function sumByGroup(
  batch: Batch,
  units: ArrayLike<number>,
  limit: number,
  take: (group: number, subtotal: Subtotal) => void,
): boolean {
  const areAllSmall = addSmall(batch, units, limit);
  try {
    visitGroups(batch, (group) => {
      if (COUNTS[group] === 0) return;
      const subtotal = { count: COUNTS[group]!, sum: SUMS[group]!, min: MINS[group]!, max: MAXES[group]! };
      reset(group);
      take(group, subtotal);
    });
  } catch (error) {
    // The next aggregation must not get what is left.
    visitGroups(batch, reset);
    throw error;
  }
  return areAllSmall;
}

function reset(group: number): void {
  COUNTS[group] = 0;
  SUMS[group] = 0;
  MINS[group] = Infinity;
  MAXES[group] = -Infinity;
}

function addSmall({ rows, indexes, gaps }: Batch, units: ArrayLike<number>, limit: number): boolean {
  const { length } = rows;
  const small = scratchFor(length);
  let count = 0;
  let large = 0;
  for (let at = 0; at < length; at += 1) {
    const size = Math.abs(units[rows[at]!]!);
    const isSmall = +(size < limit);
    const isLarge = +(size >= limit);
    small[count] = at;
    count += isSmall & +(gaps[at]! < GAP.erased);
    large |= isLarge;
    gaps[at]! |= GAP.missing * (1 - isSmall - isLarge);
  }
  for (let next = 0; next < count; next += 1) {
    const at = small[next]!;
    const group = indexes[at]!;
    const number = units[rows[at]!]!;
    COUNTS[group]! += 1;
    SUMS[group]! += number;
    if (number < MINS[group]!) MINS[group] = number;
    if (number > MAXES[group]!) MAXES[group] = number;
  }
  return large === 0;
}

/** Adds the number of a batch's rows with each group and gaps to `counts[group * GAP_COMBINATIONS + gaps]`. */
export function countByGaps(batch: Batch, counts: Float64Array): void {
  const { indexes, gaps } = batch;
  const { length } = gaps;
  const cells = scratchFor(length);
  for (let at = 0; at < length; at += 1) cells[at] = GAP_COMBINATIONS * indexes[at]! + gaps[at]!;
  for (let at = 0; at < length; at += 1) EVENTS[cells[at]!]! += 1;
  visitGroups(batch, (group) => {
    for (let cell = GAP_COMBINATIONS * group; cell < GAP_COMBINATIONS * (group + 1); cell += 1) {
      if (EVENTS[cell] === 0) continue;
      counts[cell]! += EVENTS[cell]!;
      EVENTS[cell] = 0;
    }
  });
}

function scratchFor(rows: number): Int32Array {
  if (scratch.length < rows) scratch = new Int32Array(rows);
  return scratch;
}

/** Visits each of a batch's groups at least once. It goes through all groups or all rows, whichever are fewer. */
function visitGroups({ groupCount, rows, indexes }: Batch, visit: (group: number) => void): void {
  if (groupCount <= rows.length) for (let group = 0; group < groupCount; group += 1) visit(group);
  else for (let at = 0; at < rows.length; at += 1) visit(indexes[at]!);
}
