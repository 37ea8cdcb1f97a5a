import { type TimeRange } from "../../../time-range.ts";
import { type RequiredTerms } from "./required-terms.ts";
import { type PeriodStatistics, type StoreStatistics } from "./statistics.ts";
import { rowsIn } from "./timeline.ts";

/** The cost of checking one candidate row, in µs. */
const RECHECK_COST = 5;
/** The cost of reading one entry in the posting list of a term or block, in µs. */
export const POSTING_COST = 0.011;

/** Estimates the number of events in a time range, counting only those with the `required` terms if given. */
export function estimateRows(
  range: TimeRange,
  { periods }: StoreStatistics,
  required?: RequiredTerms,
): number {
  return periods.reduce(
    (sum, period) => sum + (required ? frequencyOf(required, period) : 1) * rowsIn(period.timeline, range),
    0,
  );
}

/**
 * Drops the terms that are so frequent that reading their posting lists costs more than checking the extra candidates.
 */
export function selectiveTerms(required: RequiredTerms, statistics: StoreStatistics): RequiredTerms {
  const [largest] = statistics.periods.toSorted((a, b) => b.rows - a.rows);
  return largest === undefined ? required : selectiveIn(required, largest);
}

function selectiveIn(required: RequiredTerms, period: PeriodStatistics): RequiredTerms {
  if (required.kind === "or") return { kind: "or", of: required.of.map((each) => selectiveIn(each, period)) };
  const single = (terms: readonly number[]): readonly RequiredTerms[] =>
    terms.map((term) => ({ kind: "terms", all: [term] }));
  const parts =
    required.kind === "terms"
      ? single(required.all)
      : required.of.flatMap((each) => (each.kind === "terms" ? single(each.all) : selectiveIn(each, period)));
  const [rarest, ...others] = parts
    .map((part) => ({ part, frequency: frequencyOf(part, period) }))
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

/** The fraction of a period's events that have the terms. */
export function frequencyOf(required: RequiredTerms, period: Pick<PeriodStatistics, "frequencyOf">): number {
  switch (required.kind) {
    case "terms":
      return jointFrequency(required.all.map((term) => period.frequencyOf(term)));
    case "and":
      return jointFrequency(required.of.map((each) => frequencyOf(each, period)));
    case "or":
      return Math.min(
        1,
        required.of.reduce((sum, each) => sum + frequencyOf(each, period), 0),
      );
  }
}

/** The fraction of a period's events that have the rarest of the terms that are required together. */
export function rarestOf(required: RequiredTerms, period: Pick<PeriodStatistics, "frequencyOf">): number {
  switch (required.kind) {
    case "terms":
      return Math.min(...required.all.map((term) => period.frequencyOf(term)));
    case "and":
      return Math.min(...required.of.map((each) => rarestOf(each, period)));
    case "or":
      return Math.min(
        1,
        required.of.reduce((sum, each) => sum + rarestOf(each, period), 0),
      );
  }
}

/** The average number of the terms' posting lists that an event of the period appears in. */
export function postingsPerRow(
  required: RequiredTerms,
  period: Pick<PeriodStatistics, "frequencyOf">,
): number {
  return required.kind === "terms"
    ? required.all.reduce((sum, term) => sum + period.frequencyOf(term), 0)
    : required.of.reduce((sum, each) => sum + postingsPerRow(each, period), 0);
}

/** Assumes slight correlation between terms: the rarest counts in full, and each further term counts a little less. */
function jointFrequency(frequencies: readonly number[]): number {
  return frequencies
    .toSorted((a, b) => a - b)
    .reduce((product, frequency, index) => product * frequency ** (0.95 ** index), 1);
}
