import { floorMicros } from "../encoding/timestamp.ts";
import { type StoredEvent } from "../event.ts";
import { examine } from "../filter/examine.ts";
import { valuesOf } from "./fields.ts";
import { GAP, Group } from "./group.ts";
import { Keys } from "./keys.ts";
import { AggregateLimitError, MAX_GROUPS, MAX_KEY_CHARACTERS } from "./limits.ts";
import { type AggregatePlan } from "./query.ts";
import { addColumns, type Rows } from "./columns.ts";

const MICROS_PER_DAY = 86_400_000_000n;

/**
 * The groups of one query. It takes whole events and columns in any order, and gives the same result for both. Adding
 * throws AggregateLimitError if a limit is exceeded, so its memory is bounded.
 */
export class Aggregation {
  readonly plan: AggregatePlan;
  /** For each grouping. */
  readonly keys: readonly Keys[];
  /**
   * In the order in which they appeared, so a group's index is its only key id, or else the number that `#combinations` has
   * for its ids. Without groupings, all events form one group.
   */
  readonly groups: Group[] = [];
  /** The number of events so far. */
  count = 0;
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
    const group = this.groups[this.#indexOf(keyIds, 0)]!;
    this.count += 1;
    if (latest) {
      const [day, { partition, offset }] = [floorMicros(event.time(), MICROS_PER_DAY), stored.position];
      group.offerLatest(Number(day), Number(event.time() - day), partition, Number(offset));
    }
    if (stored.eraseTime !== undefined) return group.countEvents(1, GAP.erased);
    let gaps = 0;
    for (const [index, field] of fields.entries()) {
      const values = valuesOf(event, field);
      if (values.length === 0) gaps |= GAP.missing;
      for (const value of values) if (!group.numbers[index]!.add(value)) gaps |= GAP.notNumber;
    }
    group.countEvents(1, gaps);
  }

  /** Adds events from columns. It overwrites the first of their `keyIds`. */
  addRows(added: Rows): void {
    const { rows, keyIds } = added;
    const indexes = keyIds[0] ?? new Int32Array(rows.length);
    const areIndexes = keyIds.length <= 1 && this.groups.length === (this.keys[0]?.size ?? 1);
    if (!areIndexes) for (let at = 0; at < rows.length; at += 1) indexes[at] = this.#indexOf(keyIds, at);
    this.count += rows.length;
    addColumns(this.groups, indexes, added);
  }

  /** The index of the group with the ids at `at`. It adds the group if that is new. */
  #indexOf(keyIds: readonly ArrayLike<number>[], at: number): number {
    let index = keyIds.length === 0 ? 0 : keyIds[0]![at]!;
    for (let level = 1; level < keyIds.length; level += 1) {
      const known = this.#combinations[level - 1]!;
      const combination = index * MAX_GROUPS + keyIds[level]![at]!;
      index = known.get(combination) ?? known.set(combination, known.size).size - 1;
    }
    if (index === this.groups.length) this.#addGroup(keyIds, at);
    return index;
  }

  #addGroup(keyIds: readonly ArrayLike<number>[], at: number): void {
    if (this.groups.length === MAX_GROUPS) throw new AggregateLimitError("TOO_MANY_GROUPS");
    const ids = keyIds.map((each) => each[at]!);
    for (const [level, id] of ids.entries()) this.#keyCharacters += this.keys[level]!.textOf(id)?.length ?? 0;
    if (this.#keyCharacters > MAX_KEY_CHARACTERS) throw new AggregateLimitError("GROUP_KEYS_TOO_LONG");
    this.groups.push(new Group(ids, this.plan.fields.length));
  }
}
