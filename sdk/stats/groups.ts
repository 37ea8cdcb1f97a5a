import { compareDecimals, type Decimal } from "../../lib/core/filter/decimal.ts";
import { parseFilter } from "../../lib/core/filter/parse.ts";
import { compareStrings } from "../../lib/core/filter/strings.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { isPeriod, localTimeZone } from "./days.ts";
import { createGrouping, createNumberReader } from "./fields.ts";
import { StatsError } from "./stats-error.ts";
import { Sum } from "./sum.ts";
import { type Stats, type StatsGroup, type StatsQuery, type StatsTotals } from "./types.ts";

const MAX_FIELDS = 3;
const MAX_GROUPS = 10_000;
/** The limit on the characters of all keys together, because one value can be as long as a payload. */
const MAX_KEY_CHARACTERS = 10_000_000;

/** Counts and sums events, in all and by group. */
export interface Groups {
  /** Throws a StatsError if the event would exceed a limit. */
  add(event: Event): void;
  result(): StatsTotals & Pick<Stats, "groups" | "timeZone">;
}

interface Tally {
  count: number;
  readonly sum: Sum;
  missing: number;
  notNumbers: number;
  erased: number;
}

interface Group extends Pick<StatsGroup, "key" | "filter"> {
  readonly tally: Tally;
}

/** Throws a StatsError if the query's fields cannot be used. */
export function createGroups({ sum, by = [], timeZone }: StatsQuery): Groups {
  if (by.length > MAX_FIELDS)
    throw new StatsError("INVALID_QUERY", `Group by at most ${MAX_FIELDS} fields, not ${by.length}.`);
  const numbersOf = sum === undefined ? undefined : createNumberReader(sum);
  const groupings = by.map((name) => createGrouping(name, timeZone));
  const all = emptyTally();
  const groups = new Map<string, Group>();
  let keyCharacters = 0;

  function groupOf(event: Event): Group {
    const key = groupings.map((each) => each.valueOf(event));
    const id = JSON.stringify(key);
    const known = groups.get(id);
    if (known !== undefined) return known;
    keyCharacters += id.length;
    if (groups.size === MAX_GROUPS)
      throw tooManyGroups(`more than ${MAX_GROUPS.toLocaleString("en")} groups`);
    if (keyCharacters > MAX_KEY_CHARACTERS)
      throw tooManyGroups(`groups whose values exceed ${MAX_KEY_CHARACTERS.toLocaleString("en")} characters`);
    const filter = groupings.map((each) => each.filterOf(event)).join(" AND ");
    const group = { key, filter: parseFilter(filter).ok ? filter : undefined, tally: emptyTally() };
    groups.set(id, group);
    return group;
  }

  const totalsOf = (tally: Tally): StatsTotals => ({ ...tally, sum: numbersOf && tally.sum.text });
  const periodAt = by.indexOf(by.includes("day") ? "day" : "month");
  return {
    add(event) {
      const numbers = numbersOf?.(event);
      for (const tally of [groupOf(event).tally, all]) addTo(tally, event, numbers);
    },
    result: () => ({
      ...totalsOf(all),
      timeZone: by.some(isPeriod) ? (timeZone ?? localTimeZone()) : undefined,
      groups: Array.from(groups, ([id, group]) => ({ ...group, id, value: group.tally.sum.value }))
        .toSorted(
          (a, b) =>
            compareStrings(a.key[periodAt] ?? "", b.key[periodAt] ?? "") ||
            compareDecimals(b.value, a.value) ||
            b.tally.count - a.tally.count ||
            compareStrings(a.id, b.id),
        )
        .map(({ key, filter, tally }) => ({ key, ...totalsOf(tally), filter })),
    }),
  };
}

function emptyTally(): Tally {
  return { count: 0, sum: new Sum(), missing: 0, notNumbers: 0, erased: 0 };
}

function addTo(tally: Tally, event: Event, numbers: readonly (Decimal | undefined)[] | undefined): void {
  tally.count += 1;
  if (event.eraseTime !== undefined) {
    tally.erased += 1;
    return;
  }
  if (numbers === undefined) return;
  if (numbers.length === 0) tally.missing += 1;
  if (numbers.includes(undefined)) tally.notNumbers += 1;
  for (const number of numbers) if (number !== undefined) tally.sum.add(number);
}

function tooManyGroups(what: string): StatsError {
  const message = `The events form ${what}. Group by other fields, or narrow the filter.`;
  return new StatsError("TOO_MANY_GROUPS", message);
}
