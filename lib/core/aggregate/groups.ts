import { groupedArrayOf } from "./arrays.ts";
import { type Batch, GAP, GAP_COMBINATIONS, type Positions } from "./columns.ts";
import { free, grown, type Memory } from "./memory.ts";
import { Numbers } from "./numbers.ts";
import { type AggregatePlan } from "./plan.ts";
import { countByGaps, countOwnersByGaps } from "./subtotals.ts";

// A group is an index into flat arrays, because 100,000 objects would make the garbage collector pause the process. Each
// array has a fixed number of cells for each group. With two groupings, the key ids of the group 3 are at 6 and 7.

/** The events of a group. */
export interface Counts {
  /** All events, including those that the next three count. */
  readonly count: number;
  /** Events that lack at least one of the fields. */
  readonly missing: number;
  /** Events with at least one value that is no number. */
  readonly notNumbers: number;
  readonly erased: number;
}

/** Where an event is in the order of a search. */
export interface Latest {
  readonly occurredAt: bigint;
  readonly partition: number;
  readonly offset: bigint;
}

const FIRST_CAPACITY = 64;
/** The cells of a latest event. Its time takes two, because a double cannot hold every time in microseconds. */
const LATEST = { day: 0, time: 1, partition: 2, offset: 3, cells: 4 } as const;

/** The keys, counts, numbers and latest events of all groups. */
export class Groups {
  /** The number of groups. It is also the index of all groups together, which {@link addToTotal} fills. */
  size = 0;
  /** For each field of the plan. */
  readonly numbers: readonly Numbers[];
  readonly #memory: Memory;
  readonly #groupings: number;
  readonly #latestCells: number;
  #capacity = 0;
  #keyIds = new Int32Array(0);
  /** For each group, the number of events with each combination of gaps. */
  #events = new Float64Array(0);
  #latest = new Float64Array(0);
  /** The same numbers for all groups together, if the plan groups by elements. An event can then be in several groups. */
  readonly #totalEvents: Float64Array | undefined;

  constructor(plan: AggregatePlan, memory: Memory) {
    this.#memory = memory;
    this.#groupings = plan.groupings.length;
    this.#latestCells = plan.latest ? LATEST.cells : 0;
    this.numbers = plan.fields.map(() => new Numbers(memory));
    this.#totalEvents = groupedArrayOf(plan.groupings) && new Float64Array(GAP_COMBINATIONS);
    this.#grow(FIRST_CAPACITY);
  }

  /** Adds a group without events, given the id of its key in each grouping. */
  add(keyIds: readonly number[]): void {
    // The index after the last group needs room too, for the total.
    if (this.size + 1 === this.#capacity) this.#grow(2 * this.#capacity);
    this.#keyIds.set(keyIds, this.size * this.#groupings);
    if (this.#latestCells > 0) this.#latest[this.size * LATEST.cells + LATEST.day] = -Infinity;
    this.size += 1;
  }

  /** The id of a group's key in one of the groupings. */
  keyIdOf(group: number, level: number): number {
    return this.#keyIds[group * this.#groupings + level]!;
  }

  /** Counts an event with these {@link GAP} bits. */
  countEvent(group: number, gaps: number): void {
    this.#events[group * GAP_COMBINATIONS + gaps]! += 1;
  }

  /** Counts the events of a batch, once all its gaps are marked. */
  countEvents(batch: Batch): void {
    countByGaps(batch, this.#events);
  }

  /** For a plan that groups by elements: counts an event in each of its groups, with its gaps there, and once in the total. */
  countEventIn(gapsByGroup: ReadonlyMap<number, number>): void {
    let allGaps = 0;
    for (const [group, gaps] of gapsByGroup) {
      this.countEvent(group, gaps);
      allGaps |= gaps;
    }
    this.#totalEvents![allGaps]! += 1;
  }

  /** Does the same for the events of a batch of elements, once all its gaps are marked. Returns the number of events. */
  countOwners(batch: Batch, owners: ArrayLike<number>): number {
    return countOwnersByGaps(batch, owners, this.#events, this.#totalEvents!);
  }

  /** The number of all events in a group. */
  countOf(group: number): number {
    let count = 0;
    for (let cell = 0; cell < GAP_COMBINATIONS; cell += 1)
      count += this.#events[group * GAP_COMBINATIONS + cell]!;
    return count;
  }

  /** The counts of a group. An erased event is in neither `missing` nor `notNumbers`. */
  countsOf(group: number): Counts {
    const counts = { count: 0, missing: 0, notNumbers: 0, erased: 0 };
    for (let gaps = 0; gaps < GAP_COMBINATIONS; gaps += 1) {
      const events = this.#events[group * GAP_COMBINATIONS + gaps]!;
      counts.count += events;
      if ((gaps & GAP.erased) !== 0) {
        counts.erased += events;
        continue;
      }
      if ((gaps & GAP.missing) !== 0) counts.missing += events;
      if ((gaps & GAP.notNumber) !== 0) counts.notNumbers += events;
    }
    return counts;
  }

  /**
   * Remembers an event's position, unless the group has a later one in the order of a search.
   *
   * @param day the start of the event's UTC day, in microseconds since 1970.
   * @param time the microseconds since then.
   */
  offerLatest(group: number, day: number, time: number, partition: number, offset: number): void {
    const cells = this.#latest;
    const start = group * LATEST.cells;
    const difference =
      day - cells[start + LATEST.day]! ||
      time - cells[start + LATEST.time]! ||
      partition - cells[start + LATEST.partition]! ||
      offset - cells[start + LATEST.offset]!;
    if (difference < 0) return;
    cells[start + LATEST.day] = day;
    cells[start + LATEST.time] = time;
    cells[start + LATEST.partition] = partition;
    cells[start + LATEST.offset] = offset;
  }

  /** Calls {@link offerLatest} for each row of a batch. */
  offerRows({ rows, indexes }: Batch, { day, times, partitions, offsets }: Positions): void {
    const dayStart = Number(day);
    for (let at = 0; at < rows.length; at += 1) {
      const row = rows[at]!;
      this.offerLatest(indexes[at]!, dayStart, times[row]!, partitions[row]!, offsets[row]!);
    }
  }

  /** The cursor of a group's newest event. Only for a plan with `latest`. */
  latestOf(group: number): Latest {
    const cell = (index: number): number => this.#latest[group * LATEST.cells + index]!;
    return {
      occurredAt: BigInt(cell(LATEST.day)) + BigInt(cell(LATEST.time)),
      partition: cell(LATEST.partition),
      offset: BigInt(cell(LATEST.offset)),
    };
  }

  /** Adds a group's counts and numbers to those of all groups together. No group can be added afterwards. */
  addToTotal(group: number): void {
    const total = this.size;
    for (const numbers of this.numbers) numbers.merge(total, group);
    if (this.#totalEvents !== undefined) return this.#events.set(this.#totalEvents, total * GAP_COMBINATIONS);
    for (let cell = 0; cell < GAP_COMBINATIONS; cell += 1)
      this.#events[total * GAP_COMBINATIONS + cell]! += this.#events[group * GAP_COMBINATIONS + cell]!;
  }

  /** Frees the memory. Only {@link size} can be used afterwards. */
  free(): void {
    free(this.#keyIds, this.#events, this.#latest);
    for (const numbers of this.numbers) numbers.free();
  }

  #grow(capacity: number): void {
    const doublesPerGroup = GAP_COMBINATIONS + this.#latestCells;
    const bytesPerGroup =
      doublesPerGroup * Float64Array.BYTES_PER_ELEMENT + this.#groupings * Int32Array.BYTES_PER_ELEMENT;
    this.#memory.add((capacity - this.#capacity) * bytesPerGroup);
    this.#keyIds = grown(this.#keyIds, capacity * this.#groupings);
    this.#events = grown(this.#events, capacity * GAP_COMBINATIONS);
    this.#latest = grown(this.#latest, capacity * this.#latestCells);
    for (const numbers of this.numbers) numbers.grow(capacity);
    this.#capacity = capacity;
  }
}
