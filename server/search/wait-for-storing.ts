import { setTimeout as sleep } from "node:timers/promises";
import { EventLogError } from "#event-log/errors.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { type ServerContext } from "../context.ts";
import { abortable } from "../http/deadlines.ts";

const MAX_WAIT_MS = 5_000;
/** Storing usually takes a few milliseconds, so the pauses start short and double. */
const FIRST_POLL_MS = 4;
const MAX_POLL_MS = 200;

/** Waits until the checkpoints pass the log's current end. Returns false after five seconds, or if the log is unavailable. */
export async function waitForStoring(context: ServerContext, signal: AbortSignal): Promise<boolean> {
  const [{ admin }, { group, topic }] = [context.eventLog, context.persist];
  const timeout = AbortSignal.timeout(MAX_WAIT_MS);
  const limit = AbortSignal.any([signal, timeout]);

  async function poll(): Promise<true> {
    let committed: ReadonlyMap<number, bigint> | undefined;
    for (let targets, pauseMs = FIRST_POLL_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_POLL_MS)) {
      // The checkpoints are read first, because a checkpoint past the log's end would seem to belong to another log.
      const checkpoints = await listCheckpoints(context.adminDatabase, group);
      const ranges = await admin.logRanges(topic);
      targets ??= ranges;
      const isStored = [...targets].every(([partition, target]) => {
        const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
        const next = resumeOffset(checkpoint, ranges.get(partition) ?? target, committed?.get(partition));
        return next !== undefined && next >= target.end;
      });
      if (isStored) return true;
      // They count only for a partition without a checkpoint, so most calls can do without them.
      committed ??= await admin.committedOffsets(group, topic);
      await sleep(pauseMs, undefined, { signal: limit });
    }
  }

  return abortable(poll(), limit).catch((error: unknown) => {
    if (timeout.aborted || error instanceof EventLogError) return false;
    throw error;
  });
}
