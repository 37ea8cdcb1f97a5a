import { type LogOffsets } from "#core/tail/cursor.ts";
import { type Admin } from "#event-log/log.ts";
import { repeat } from "#runtime/periodic.ts";
import { hasReached } from "./offsets.ts";

/** Storing is behind if it has not reached the end that the log had one interval ago. */
const INTERVAL_MS = 3_000;

/** Reports every few seconds whether accepted events have been waiting to be stored, until the signal is aborted. */
export function watchBacklog(
  readRanges: () => ReturnType<Admin["logRanges"]>,
  passed: () => LogOffsets,
  report: (isBehind: boolean) => void,
  signal: AbortSignal,
): Promise<void> {
  let ends: LogOffsets = new Map();
  return repeat({ name: "Watching the backlog for tails", intervalMs: INTERVAL_MS, signal }, async () => {
    report(!hasReached(passed(), ends));
    // /readyz reports a log that is unavailable. The events that were waiting in it still are.
    const ranges = await readRanges().catch(() => undefined);
    if (ranges === undefined) return;
    ends = new Map([...ranges].map(([partition, { start, end }]) => [partition, end > start ? end : 0n]));
  });
}
