import { type MonthStatistics, type StoreStatistics } from "./statistics.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type TimeRange } from "./time-range.ts";
import { rowsIn } from "./timeline.ts";

/** What it takes, in µs, to look at a candidate. */
const RECHECK_COST = 5;
/** What it takes the index, in µs, to go past one event in the list of a term or a block. */
export const POSTING_COST = 0.011;

/** About how many events a stretch of time has; with `needs`, how many of them have these. */
export function estimateRows(
  range: TimeRange,
  { months }: StoreStatistics,
  required?: RequiredTerms,
): number {
  return months.reduce(
    (sum, month) => sum + (required ? frequencyOf(required, month) : 1) * rowsIn(month.timeline, range),
    0,
  );
}

/**
 * The needs without those that so many events have that to go through their lists takes longer than to look at the candidates: in a month with 2,900
 * events of a rare word, and 2,000,000 of another, 6 ms instead of 24.
 */
export function selectiveTerms(required: RequiredTerms, statistics: StoreStatistics): RequiredTerms {
  const [largest] = statistics.months.toSorted((a, b) => b.rows - a.rows);
  return largest === undefined ? required : selectiveIn(required, largest);
}

function selectiveIn(required: RequiredTerms, month: MonthStatistics): RequiredTerms {
  if (required.kind === "or") return { kind: "or", of: required.of.map((each) => selectiveIn(each, month)) };
  const single = (terms: readonly number[]): readonly RequiredTerms[] =>
    terms.map((term) => ({ kind: "terms", all: [term] }));
  const parts =
    required.kind === "terms"
      ? single(required.all)
      : required.of.flatMap((each) => (each.kind === "terms" ? single(each.all) : selectiveIn(each, month)));
  const [rarest, ...others] = parts
    .map((part) => ({ part, frequency: frequencyOf(part, month) }))
    .toSorted((a, b) => a.frequency - b.frequency);
  let left = rarest!.frequency;
  const kept = [rarest!.part];
  for (const { part, frequency } of others) {
    if ((1 - frequency) * left * RECHECK_COST < frequency * POSTING_COST) continue;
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
export function frequencyOf(required: RequiredTerms, month: Pick<MonthStatistics, "frequencyOf">): number {
  switch (required.kind) {
    case "terms":
      return jointFrequency(required.all.map((term) => month.frequencyOf(term)));
    case "and":
      return jointFrequency(required.of.map((each) => frequencyOf(each, month)));
    case "or":
      return Math.min(
        1,
        required.of.reduce((sum, each) => sum + frequencyOf(each, month), 0),
      );
  }
}

/** How many events of a month have the rarest of the terms that are needed together, of 0 to 1. */
export function rarestOf(required: RequiredTerms, month: Pick<MonthStatistics, "frequencyOf">): number {
  switch (required.kind) {
    case "terms":
      return Math.min(...required.all.map((term) => month.frequencyOf(term)));
    case "and":
      return Math.min(...required.of.map((each) => rarestOf(each, month)));
    case "or":
      return Math.min(
        1,
        required.of.reduce((sum, each) => sum + rarestOf(each, month), 0),
      );
  }
}

/** In how many of the lists of the needed terms an event of a month is, on average. */
export function postingsPerRow(required: RequiredTerms, month: Pick<MonthStatistics, "frequencyOf">): number {
  return required.kind === "terms"
    ? required.all.reduce((sum, term) => sum + month.frequencyOf(term), 0)
    : required.of.reduce((sum, each) => sum + postingsPerRow(each, month), 0);
}

/** How often all come together: a little more often than by chance, so each counts less than the one before, the rarest in full. */
function jointFrequency(frequencies: readonly number[]): number {
  return frequencies
    .toSorted((a, b) => a - b)
    .reduce((product, frequency, index) => product * frequency ** (0.95 ** index), 1);
}
