import { addUnfinished, DELIVERY_WAIT_MS, describeRefusal } from "#core/erasures/deliveries.ts";
import { EXAMPLES, MAX_UNCONFIRMED } from "#core/erasures/erasure.ts";
import { type Scan } from "#core/erasures/scan.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Changes, type ClaimedErasure, ended } from "#postgres/erasures/erasures.ts";
import { findStillUnfinished, findUnfinishedDeliveries } from "#postgres/erasures/unfinished.ts";

import { addCounts } from "./erase.ts";
import { type Found } from "./find.ts";

/** Adds what a step has found to the count with which an erasure by text begins. */
export async function addToScan(
  db: Database,
  scan: Scan,
  phase: ClaimedErasure["phase"],
  { items, counts, deadLetters = 0, nearMisses = [], unexamined = [] }: Found,
): Promise<Scan> {
  const events = phase === "DEAD_LETTERS" ? [] : items;
  const names = events.map(({ name }) => name);
  return {
    ...scan,
    counted: addCounts(scan.counted, { ...counts, deadLetters }),
    unfinished: scan.unfinished && addUnfinished(scan.unfinished, await findUnfinishedDeliveries(db, events)),
    examples: firstOf(scan.examples, names),
    nearMisses: firstOf(scan.nearMisses, nearMisses),
    unexamined: firstOf(scan.unexamined, unexamined),
  };
}

function firstOf(earlier: readonly string[] = [], later: readonly string[]): readonly string[] {
  return [...earlier, ...later].slice(0, EXAMPLES);
}

/** What follows the count: the end of a dry run, a refusal, the check of deliveries, or erasing. */
export function afterCounting(scan: Scan): Changes {
  const { isDryRun, expectedCount, counted } = scan;
  const { events = 0 } = counted;
  const done = endOfCounting(scan);
  if (isDryRun) return { ...done, ...ended("COMPLETED") };
  if (expectedCount === undefined ? events <= MAX_UNCONFIRMED : events === expectedCount)
    return scan.unfinished === undefined
      ? { ...done, phase: "STORING" }
      : { scan, cursor: null, phase: "DELIVERIES" };
  const advice =
    expectedCount === undefined
      ? `That is more than ${MAX_UNCONFIRMED}, so start again with this number as the expected count (--expected-count).`
      : `The expected count is ${expectedCount}. If matching events keep arriving, limit receive_time in the filter.`;
  const error = `Nothing was erased. The number of matching events is ${events}. ${advice}`;
  return { ...done, ...ended("CANCELLED"), error };
}

/** What follows the check of deliveries: a refusal, or erasing. Undefined while they still have time to finish. */
export async function checkDeliveries(db: Database, erasure: ClaimedErasure): Promise<Changes | undefined> {
  const scan = erasure.scan!;
  const error = describeRefusal(await findStillUnfinished(db, scan.unfinished!));
  if (error === undefined) return { ...endOfCounting(scan), phase: "STORING" };
  if (Math.abs(erasure.idleMs) < DELIVERY_WAIT_MS) return undefined;
  return { ...endOfCounting(scan), ...ended("CANCELLED"), error };
}

/** The ids are dropped, because storing reads the scan of a running erasure with every batch. */
function endOfCounting(scan: Scan): Changes {
  const unfinished = scan.unfinished && { ...scan.unfinished, ids: null };
  return { scan: { ...scan, isCounting: false, unfinished }, cursor: null };
}
