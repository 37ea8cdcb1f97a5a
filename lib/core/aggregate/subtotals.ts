import { type Batch, GAP, GAP_COMBINATIONS } from "./columns.ts";
import { MAX_GROUPS } from "./limits.ts";

// Adds up the rows of a batch by group, so that each group is updated once for the batch instead of once for each row:
//
//   group   0   1   0      group 0 gets { count: 2, sum: 12, min: 5, max: 7 }
//   units   5   2   7      group 1 gets { count: 1, sum: 2, min: 2, max: 2 }
//
// The subtotals are collected in arrays that all aggregations share, because V8 compiles a loop over a constant array to much
// faster code. Sharing is safe, because these functions never pause, and each resets the cells that it has written.
//
// The loops do not branch on whether an event has a field, because the processor cannot predict that. They turn each such
// condition into 0 or 1 with a unary plus, and compute with that number.

/** The totals of one or more scaled integers. */
export type Subtotal = Readonly<Record<"count" | "sum" | "min" | "max", number>>;

/** By the index of a group. */
const COUNTS = new Int32Array(MAX_GROUPS);
const SUMS = new Float64Array(MAX_GROUPS);
const MINS = new Float64Array(MAX_GROUPS).fill(Infinity);
const MAXES = new Float64Array(MAX_GROUPS).fill(-Infinity);
/** For each group, the number of rows with each combination of gaps. */
const EVENTS = new Int32Array(GAP_COMBINATIONS * MAX_GROUPS);
/** Working space with one number for each row of a batch. */
let scratch = new Int32Array(0);

/**
 * Adds up the scaled integers whose absolute value is below `limit`, and marks the rows without a value as missing. Returns
 * false if some rows have larger numbers, which the caller must add itself.
 *
 * @param take is called for each group that has a number below the limit. It may throw.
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
    // The next aggregation must not get the subtotals that were not taken.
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

/** Adds the numbers below the limit to the shared arrays. Returns whether no number has reached the limit. */
function addSmall({ rows, indexes, gaps }: Batch, units: ArrayLike<number>, limit: number): boolean {
  const { length } = rows;
  // The first loop lists the positions of the rows to add, and the second loop adds those rows.
  const positions = scratchFor(length);
  let listed = 0;
  let hasLarge = 0;
  for (let at = 0; at < length; at += 1) {
    const size = Math.abs(units[rows[at]!]!);
    // A missing value is NaN, which is neither small nor large.
    const isSmall = +(size < limit);
    const isLarge = +(size >= limit);
    const isMissing = 1 - isSmall - isLarge;
    const isNotErased = +(gaps[at]! < GAP.erased);
    // The next row overwrites this position, unless the list grows to include it.
    positions[listed] = at;
    listed += isSmall & isNotErased;
    hasLarge |= isLarge;
    gaps[at]! |= GAP.missing * isMissing;
  }
  for (let next = 0; next < listed; next += 1) {
    const at = positions[next]!;
    const group = indexes[at]!;
    const number = units[rows[at]!]!;
    COUNTS[group]! += 1;
    SUMS[group]! += number;
    if (number < MINS[group]!) MINS[group] = number;
    if (number > MAXES[group]!) MAXES[group] = number;
  }
  return hasLarge === 0;
}

/** Counts each row of a batch in `counts[group * GAP_COMBINATIONS + gaps]`, where `gaps` are the row's {@link GAP} bits. */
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

const NO_OWNER = -1;
/** By the index of a group: the event whose element it got last, and the gaps that this event has there so far. */
const LAST_OWNERS = new Int32Array(MAX_GROUPS).fill(NO_OWNER);
const LAST_GAPS = new Uint8Array(MAX_GROUPS);

/**
 * Like {@link countByGaps}, for a batch of elements. It counts an event once in each of its groups, with the gaps of all its
 * elements there, and once in `totals[gaps]`, with the gaps of all its elements. Returns the number of events.
 *
 * @param owners as in `Rows`.
 */
export function countOwnersByGaps(
  batch: Batch,
  owners: ArrayLike<number>,
  counts: Float64Array,
  totals: Float64Array,
): number {
  // Gaps are rare, so every event is first counted as having none.
  const events = countOwners(batch, owners);
  totals[0]! += events;
  visitGroups(batch, (group) => {
    counts[GAP_COMBINATIONS * group]! += COUNTS[group]!;
    COUNTS[group] = 0;
    LAST_OWNERS[group] = NO_OWNER;
  });
  moveOwnersWithGaps(batch, owners, counts, totals);
  visitGroups(batch, (group) => {
    LAST_OWNERS[group] = NO_OWNER;
  });
  return events;
}

/** Counts the different events of each group in the shared array, and returns the number of all events. */
function countOwners({ indexes }: Batch, owners: ArrayLike<number>): number {
  const { length } = owners;
  let events = 0;
  let previousOwner = NO_OWNER;
  for (let at = 0; at < length; at += 1) {
    const owner = owners[at]!;
    const group = indexes[at]!;
    events += +(owner !== previousOwner);
    previousOwner = owner;
    COUNTS[group]! += +(owner !== LAST_OWNERS[group]!);
    LAST_OWNERS[group] = owner;
  }
  return events;
}

/** For each element with gaps, moves its event from the count of the gaps that it had so far to the count that includes these. */
function moveOwnersWithGaps(
  { indexes, gaps }: Batch,
  owners: ArrayLike<number>,
  counts: Float64Array,
  totals: Float64Array,
): void {
  const { length } = gaps;
  let previousOwner = NO_OWNER;
  let eventGaps = 0;
  for (let at = 0; at < length; at += 1) {
    const added = gaps[at]!;
    if (added === 0) continue;
    const owner = owners[at]!;
    if (owner !== previousOwner) eventGaps = 0;
    previousOwner = owner;
    totals[eventGaps]! -= 1;
    eventGaps |= added;
    totals[eventGaps]! += 1;

    const group = indexes[at]!;
    const gapsInGroup = owner === LAST_OWNERS[group] ? LAST_GAPS[group]! : 0;
    counts[GAP_COMBINATIONS * group + gapsInGroup]! -= 1;
    counts[GAP_COMBINATIONS * group + (gapsInGroup | added)]! += 1;
    LAST_OWNERS[group] = owner;
    LAST_GAPS[group] = gapsInGroup | added;
  }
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
