import { floorMicros } from "../encoding/timestamp.ts";
import { type StoredEvent } from "../event.ts";
import { examine, type JsonNode } from "../filter/examine.ts";
import { valuesOf } from "./fields.ts";
import { Group } from "./group.ts";
import { Keys } from "./keys.ts";
import { AggregateLimitError, MAX_GROUPS, MAX_KEY_CHARACTERS } from "./limits.ts";
import { type AggregatePlan } from "./query.ts";

/** Matching events of one UTC day, as columns. All arrays except `keyIds` are indexed by row. */
export interface Rows {
  /** The rows to add. */
  readonly rows: ArrayLike<number>;
  /** For each grouping, the id that {@link Keys} gave to the key of `rows[i]`, at index i. */
  readonly keyIds: readonly Int32Array[];
  /** For each field of the plan. */
  readonly values: readonly ValueColumn[];
  /** Not 0 for an erased event. Undefined if there is none. */
  readonly erased: ArrayLike<number> | undefined;
  /** Needed only for a plan with `latest`. */
  readonly positions: Positions | undefined;
}

/** A field that has at most one value in each row. */
export interface ValueColumn {
  /** Each number as for `Numbers.addScaled`. For a row with NaN or Infinity, or without this array, `valueAt` is asked. */
  readonly units?: ArrayLike<number> | undefined;
  readonly places?: number;
  /** Undefined if the event lacks the field. */
  valueAt(row: number): JsonNode | undefined;
}

/** Where rows are in the order of a search. */
export interface Positions {
  /** The start of the day, in microseconds since 1970. */
  readonly day: bigint;
  /** The microseconds since then. */
  readonly times: ArrayLike<number>;
  readonly partitions: ArrayLike<number>;
  readonly offsets: ArrayLike<number>;
}

const MICROS_PER_DAY = 86_400_000_000n;
const MISSING = 1;
const NOT_NUMBER = 2;

/** For each row that is being added: its group's index, and its gaps so far. `order` is the order to add them in. */
const createScratch = (rows: number) => ({
  indexes: new Int32Array(rows),
  gaps: new Uint8Array(rows),
  order: new Int32Array(rows),
});
/** All aggregations share it, because adding never pauses. */
let scratch = createScratch(0);

/**
 * The groups of one query. It takes whole events and columns in any order, and gives the same result for both. Adding
 * throws AggregateLimitError if a limit is exceeded, so its memory is bounded.
 */
export class Aggregation {
  readonly plan: AggregatePlan;
  /** For each grouping. */
  readonly keys: readonly Keys[];
  /** In the order in which they appeared. Without groupings, all events form one group. */
  readonly groups: Group[] = [];
  /** The number of events so far. */
  count = 0;
  /** Groups by their only key id, or else by the number that `#combinations` has for their ids. */
  readonly #byIndex: (Group | undefined)[] = [];
  /** For each grouping after the first, numbers the combinations of its ids with the earlier ones. */
  readonly #combinations: readonly Map<number, number>[];
  #keyCharacters = 0;

  constructor(plan: AggregatePlan) {
    this.plan = plan;
    this.keys = plan.groupings.map((grouping) => new Keys(grouping, plan.timeZone));
    this.#combinations = plan.groupings.slice(1).map(() => new Map());
  }

  addEvent(stored: StoredEvent): void {
    const { fields, latest } = this.plan;
    const event = examine(stored);
    const keyIds = this.keys.map((keys) => [keys.idOfEvent(event)]);
    const at = this.#indexOf(keyIds, 0);
    const group = this.#byIndex[at] ?? this.#addGroup(at, keyIds, 0);
    this.count += 1;
    group.count += 1;
    if (latest) {
      const [day, { partition, offset }] = [floorMicros(event.time(), MICROS_PER_DAY), stored.position];
      group.offerLatest(Number(day), Number(event.time() - day), partition, Number(offset));
    }
    if (stored.eraseTime !== undefined) return void (group.erased += 1);
    let gaps = 0;
    for (const [index, field] of fields.entries()) {
      const values = valuesOf(event, field);
      if (values.length === 0) gaps |= MISSING;
      for (const value of values) if (!group.numbers[index]!.add(value)) gaps |= NOT_NUMBER;
    }
    countGaps(group, gaps);
  }

  /** Allocates nothing for a row whose group exists and whose numbers are scaled. */
  addRows(added: Rows): void {
    const { rows, keyIds, values, erased, positions } = added;
    const { length } = rows;
    if (scratch.gaps.length < length) scratch = createScratch(length);
    const { indexes, gaps } = scratch;
    const groups = this.#byIndex;
    this.count += length;
    if (keyIds.length === 1) indexes.set(keyIds[0]!.subarray(0, length));
    else for (let at = 0; at < length; at += 1) indexes[at] = this.#indexOf(keyIds, at);
    for (let at = 0; at < length; at += 1)
      (groups[indexes[at]!] ?? this.#addGroup(indexes[at]!, keyIds, at)).count += 1;
    if (erased !== undefined)
      for (let at = 0; at < length; at += 1) if (erased[rows[at]!] !== 0) groups[indexes[at]!]!.erased += 1;
    if (positions !== undefined) {
      const [day, { times, partitions, offsets }] = [Number(positions.day), positions];
      for (let at = 0; at < length; at += 1) {
        const row = rows[at]!;
        groups[indexes[at]!]!.offerLatest(day, times[row]!, partitions[row]!, offsets[row]!);
      }
    }
    gaps.fill(0, 0, length);
    for (const [field, column] of values.entries()) this.#addColumn(added, field, column);
  }

  #addColumn({ rows, erased }: Rows, field: number, column: ValueColumn): void {
    const { indexes, gaps, order } = scratch;
    const [groups, { units, places = 0 }, { length }] = [this.#byIndex, column, rows];
    // The scaled numbers go first and the others last, without a branch, because nothing predicts which events lack a field.
    let scaled = 0;
    for (let at = 0; at < length; at += 1) {
      order[scaled] = order[length - 1 - at + scaled] = at;
      if (units !== undefined && (erased === undefined || erased[rows[at]!] === 0))
        scaled += +(units[rows[at]!]! < Infinity);
    }
    for (let next = 0; next < scaled; next += 1) {
      const at = order[next]!;
      groups[indexes[at]!]!.numbers[field]!.addScaled(units![rows[at]!]!, places);
    }
    for (let next = scaled; next < length; next += 1) {
      const at = order[next]!;
      if (erased !== undefined && erased[rows[at]!] !== 0) continue;
      const group = groups[indexes[at]!]!;
      const value = column.valueAt(rows[at]!);
      const gap = value === undefined ? MISSING : group.numbers[field]!.add(value) ? 0 : NOT_NUMBER;
      countGaps(group, gap & ~gaps[at]!);
      gaps[at]! |= gap;
    }
  }

  #indexOf(keyIds: readonly ArrayLike<number>[], at: number): number {
    let index = keyIds.length === 0 ? 0 : keyIds[0]![at]!;
    for (let level = 1; level < keyIds.length; level += 1) {
      const known = this.#combinations[level - 1]!;
      const combination = index * MAX_GROUPS + keyIds[level]![at]!;
      index = known.get(combination) ?? known.set(combination, known.size).size - 1;
    }
    return index;
  }

  #addGroup(index: number, keyIds: readonly ArrayLike<number>[], at: number): Group {
    if (this.groups.length === MAX_GROUPS) throw new AggregateLimitError("TOO_MANY_GROUPS");
    const ids = keyIds.map((each) => each[at]!);
    for (const [level, id] of ids.entries()) this.#keyCharacters += this.keys[level]!.textOf(id)?.length ?? 0;
    if (this.#keyCharacters > MAX_KEY_CHARACTERS) throw new AggregateLimitError("GROUP_KEYS_TOO_LONG");
    const group = new Group(ids, this.plan.fields.length);
    this.groups.push(group);
    return (this.#byIndex[index] = group);
  }
}

function countGaps(group: Group, gaps: number): void {
  if ((gaps & MISSING) !== 0) group.missing += 1;
  if ((gaps & NOT_NUMBER) !== 0) group.notNumbers += 1;
}
