import { setTimeout as sleep } from "node:timers/promises";
import { Code, type ConnectError } from "@connectrpc/connect";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import { type Checkpoint, listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { countDeletedUnread } from "#postgres/consumers/log-partitions.ts";
import { type ServerContext } from "../context.ts";
import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";

// All waiting calls of a server share one poll. A call's target is the log's end in the first round that begins after the call
// has arrived, so it includes every event that was accepted before the call. The call is done in the first round in which the
// checkpoints have reached its target, whatever the log has gained since.

const MAX_WAIT_MS = 5_000;
/** A tenant's limit on concurrent searches keeps it from taking all of these. */
const MAX_WAITING = 1_000;
/** Storing usually takes a few milliseconds, so the pauses start short and double. */
const FIRST_POLL_MS = 4;
const MAX_POLL_MS = 200;

/**
 * Waits until the events that have been accepted so far are stored. Resolves to false after `maxWaitMs`, which is five
 * seconds by default, or if the log is unavailable.
 *
 * @throws ConnectError STREAM_CAPACITY if too many calls are waiting.
 */
export type WaitForStoring = (signal: AbortSignal, maxWaitMs?: number) => Promise<boolean>;

/** The first offset and the end of each partition. */
type LogRanges = Awaited<ReturnType<Admin["logRanges"]>>;

interface Waiter extends PromiseWithResolvers<true> {
  target?: LogRanges;
  pauseMs: number;
}

/** Creates a server's wait. */
export function createWaitForStoring(context: ServerContext): WaitForStoring {
  const { group, topic } = context.persist;
  /** In the order of their arrival. */
  const waiters = new Set<Waiter>();
  let isPolling = false;

  function hasReached({ target }: Waiter, checkpoints: readonly Checkpoint[], ranges: LogRanges): boolean {
    return [...target!].every(([partition, wanted]) => {
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      // The group's committed offset is no proof, because the events below it may have gone to another database.
      const next = resumeOffset(checkpoint, ranges.get(partition) ?? wanted, undefined);
      return next !== undefined && next >= wanted.end;
    });
  }

  /** Resolves the waiters whose events are stored, and pauses if any of the others must go on waiting. */
  async function pollOnce(round: readonly Waiter[]): Promise<void> {
    const { admin } = context.eventLog;
    // The checkpoints are read first, because a checkpoint past the log's end would seem to belong to another log.
    // They come from the read replica, if there is one, because the caller reads the events there.
    const checkpoints = await listCheckpoints(context.progressDatabase, group);
    const ranges = await admin.logRanges(topic);
    // Records that the log has deleted unread become a loss only when the group moves past them.
    const isLosing = (await countDeletedUnread(context.adminDatabase, topic, ranges)) > 0n;
    for (const waiter of round) {
      waiter.target ??= ranges;
      if (isLosing || !hasReached(waiter, checkpoints, ranges)) continue;
      waiters.delete(waiter);
      waiter.resolve(true);
    }
    const remaining = round.filter((waiter) => waiters.has(waiter));
    if (remaining.length === 0) return;
    await sleep(remaining[0]!.pauseMs);
    for (const waiter of remaining) waiter.pauseMs = Math.min(2 * waiter.pauseMs, MAX_POLL_MS);
  }

  async function poll(): Promise<void> {
    isPolling = true;
    while (waiters.size > 0) {
      const round = [...waiters];
      try {
        await pollOnce(round);
      } catch (error) {
        for (const waiter of round) if (waiters.delete(waiter)) waiter.reject(error);
      }
    }
    isPolling = false;
  }

  return async (signal, maxWaitMs = MAX_WAIT_MS) => {
    if (waiters.size >= MAX_WAITING) throw tooManyWaiting();
    const waiter: Waiter = { ...Promise.withResolvers<true>(), pauseMs: FIRST_POLL_MS };
    waiters.add(waiter);
    if (!isPolling) void poll();
    const timeout = AbortSignal.timeout(maxWaitMs);
    const limit = AbortSignal.any([signal, timeout]);
    onAbort(limit, () => waiter.reject(limit.reason));
    try {
      return await waiter.promise;
    } catch (error) {
      if (timeout.aborted || error instanceof EventLogError) return false;
      throw error;
    } finally {
      waiters.delete(waiter);
    }
  };
}

function tooManyWaiting(): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: "Too many calls are waiting for accepted events to be stored. Retry later.",
    retryAfterMs: MAX_WAIT_MS,
  });
}
