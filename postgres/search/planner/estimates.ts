import { type MonthStatistics, type StoreStatistics } from "./store-statistics.ts";
import { type TermNeeds } from "./term-needs.ts";
import { type Stretch } from "./time-range.ts";
import { rowsIn } from "./timeline.ts";

/** What it takes, in µs, to look at a candidate. */
const LOOK_AT = 5;
/** What it takes the index, in µs, to go past one event in the list of a term or a block. */
export const PASS = 0.011;

/** About how many events a stretch of time has; with `needs`, how many of them have these. */
export function estimateRows(stretch: Stretch, { months }: StoreStatistics, needs?: TermNeeds): number {
  return months.reduce(
    (sum, month) => sum + (needs ? frequencyOf(needs, month) : 1) * rowsIn(month.timeline, stretch),
    0,
  );
}

/**
 * The needs without those that so many events have that to go through their lists takes longer than to look at the candidates: in a month with 2,900
 * events of a rare word, and 2,000,000 of another, 6 ms instead of 24.
 */
export function rareNeeds(needs: TermNeeds, statistics: StoreStatistics): TermNeeds {
  const [largest] = statistics.months.toSorted((a, b) => b.rows - a.rows);
  return largest === undefined ? needs : rareOf(needs, largest);
}

function rareOf(needs: TermNeeds, month: MonthStatistics): TermNeeds {
  if (needs.kind === "or") return { kind: "or", of: needs.of.map((each) => rareOf(each, month)) };
  const single = (terms: readonly number[]): readonly TermNeeds[] =>
    terms.map((term) => ({ kind: "terms", all: [term] }));
  const parts =
    needs.kind === "terms"
      ? single(needs.all)
      : needs.of.flatMap((each) => (each.kind === "terms" ? single(each.all) : rareOf(each, month)));
  const [rarest, ...others] = parts
    .map((part) => ({ part, frequency: frequencyOf(part, month) }))
    .toSorted((a, b) => a.frequency - b.frequency);
  let left = rarest!.frequency;
  const kept = [rarest!.part];
  for (const { part, frequency } of others) {
    if ((1 - frequency) * left * LOOK_AT < frequency * PASS) continue;
    left *= frequency;
    kept.push(part);
  }
  const all = kept.flatMap((part) => (part.kind === "terms" ? part.all : []));
  const of = [
    ...(all.length > 0 ? [{ kind: "terms" as const, all }] : []),
    ...kept.filter(({ kind }) => kind !== "terms"),
  ];
  return of.length > 1 ? { kind: "and", of } : of[0]!;
}

/** How many events of a month have the terms, of 0 to 1. */
export function frequencyOf(needs: TermNeeds, month: Pick<MonthStatistics, "frequencyOf">): number {
  switch (needs.kind) {
    case "terms":
      return together(needs.all.map((term) => month.frequencyOf(term)));
    case "and":
      return together(needs.of.map((each) => frequencyOf(each, month)));
    case "or":
      return Math.min(
        1,
        needs.of.reduce((sum, each) => sum + frequencyOf(each, month), 0),
      );
  }
}

/** How many events of a month have the rarest of the terms that are needed together, of 0 to 1. */
export function rarestOf(needs: TermNeeds, month: Pick<MonthStatistics, "frequencyOf">): number {
  switch (needs.kind) {
    case "terms":
      return Math.min(...needs.all.map((term) => month.frequencyOf(term)));
    case "and":
      return Math.min(...needs.of.map((each) => rarestOf(each, month)));
    case "or":
      return Math.min(
        1,
        needs.of.reduce((sum, each) => sum + rarestOf(each, month), 0),
      );
  }
}

/** In how many of the lists of the needed terms an event of a month is, on average. */
export function listedOf(needs: TermNeeds, month: Pick<MonthStatistics, "frequencyOf">): number {
  return needs.kind === "terms"
    ? needs.all.reduce((sum, term) => sum + month.frequencyOf(term), 0)
    : needs.of.reduce((sum, each) => sum + listedOf(each, month), 0);
}

/** How often all come together: a little more often than by chance, so each counts less than the one before, the rarest in full. */
function together(frequencies: readonly number[]): number {
  return frequencies
    .toSorted((a, b) => a - b)
    .reduce((product, frequency, index) => product * frequency ** (0.95 ** index), 1);
}
