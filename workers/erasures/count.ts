import { EXAMPLES, MAX_UNCONFIRMED } from "#core/erasures/erasure.ts";
import { type Scan } from "#core/erasures/scan.ts";
import { type Changes, type ClaimedErasure, ended } from "#postgres/erasures/erasures.ts";

import { addCounts } from "./erase.ts";
import { type Found } from "./find.ts";

/** Adds what a step has found to the count with which an erasure by text begins. */
export function addToScan(
  scan: Scan,
  phase: ClaimedErasure["phase"],
  { items, counts, deadLetters = 0, nearMisses = [], unexamined = [] }: Found,
): Scan {
  const names = phase === "DEAD_LETTERS" ? [] : items.map(({ name }) => name);
  return {
    ...scan,
    counted: addCounts(scan.counted, { ...counts, deadLetters }),
    examples: firstOf(scan.examples, names),
    nearMisses: firstOf(scan.nearMisses, nearMisses),
    unexamined: firstOf(scan.unexamined, unexamined),
  };
}

function firstOf(earlier: readonly string[] = [], later: readonly string[]): readonly string[] {
  return [...earlier, ...later].slice(0, EXAMPLES);
}

/** What follows the count: the end of a dry run, a refusal, or erasing. */
export function afterCounting(scan: Scan): Changes {
  const { isDryRun, expectedCount, counted } = scan;
  const { events = 0 } = counted;
  const done = { scan: { ...scan, isCounting: false }, cursor: null };
  if (isDryRun) return { ...done, ...ended("COMPLETED") };
  if (expectedCount === undefined ? events <= MAX_UNCONFIRMED : events === expectedCount)
    return { ...done, phase: "STORING" };
  const advice =
    expectedCount === undefined
      ? `That is more than ${MAX_UNCONFIRMED}, so start again with this number as the expected count (--expected-count).`
      : `The expected count is ${expectedCount}. If matching events keep arriving, limit receive_time in the filter.`;
  const error = `Nothing was erased. The number of matching events is ${events}. ${advice}`;
  return { ...done, ...ended("CANCELLED"), error };
}
