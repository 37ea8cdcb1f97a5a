import { type Logger } from "#runtime/log.ts";
import { MAX_RETRY_WAIT_MS } from "#runtime/periodic.ts";

import { healthErrorText, EventLogError } from "../errors.ts";
import { countPartitions, waitForAddedPartitions } from "./added-partitions.ts";
import { type Committer, createCommitter } from "./committer.ts";
import { type ConsumerAdmin, type ConsumerBackend, type Member } from "./member.ts";
import { createPartitionReader, type PartitionReader, type Source } from "./partition-reader.ts";
import { type Consumer, type ConsumerOptions, type LogRange } from "../log.ts";
import { backoff, pause, within } from "../waiting.ts";
import { createWatchdog, type Watchdog } from "./watchdog.ts";

/** How long shutdown waits for an aborted handler before leaving the group anyway. */
const ABORT_GRACE_MS = 5_000;
/** The failure count resets after a membership has lasted this long. */
const STABLE_MS = 60_000;

/**
 * Creates a consumer group member. Partitions are independent: while the handler is busy or backing off for one, the
 * others continue and so do heartbeats.
 */
export function createGroupConsumer(
  backend: ConsumerBackend,
  options: ConsumerOptions,
  parentLog: Logger,
): Consumer {
  const {
    group,
    topic,
    handler,
    batchRecords = 500,
    batchWaitMs = 250,
    drainMs = 10_000,
    stuckMs = 60_000,
  } = options;
  const log = parentLog.scope("consumer", { group, topic: topic.name });
  /** The most recent reader of each partition. A new reader waits for its predecessor to end. */
  const readers = new Map<number, PartitionReader>();
  let owned: readonly PartitionReader[] = [];
  let committer: Committer | undefined;
  let memberId: string | undefined;
  let membershipProblem: string | undefined = `group ${group} has not been joined yet`;

  function loseAll(): void {
    for (const reader of owned) reader.lose();
    owned = [];
  }

  function assign(member: Member, partitions: readonly number[], logRange: LogRanges): void {
    loseAll();
    membershipProblem = undefined;
    const commits = createCommitter(member, () => owned === assigned, log);
    const assigned = partitions.map((partition) => {
      const source: Source = {
        logRange: () => logRange(partition),
        seek: (offset) => member.seek(partition, offset),
        pause: () => member.pause(partition),
        resume: () => member.resume(partition),
        commit: (offset) => commits.commit(partition, offset),
      };
      const reader = createPartitionReader({
        partition: { topic: topic.name, partition },
        source,
        handler,
        after: readers.get(partition)?.ended ?? Promise.resolve(),
        batchRecords,
        batchWaitMs,
        bufferBytes: topic.maxMessageBytes,
        log,
      });
      readers.set(partition, reader);
      return reader;
    });
    owned = assigned;
    committer = commits;
    log.info("Partitions assigned", { partitions });
  }

  function stopReaders(): void {
    for (const reader of owned) reader.stop();
  }

  function abortHandlers(): void {
    for (const reader of owned) reader.abort();
  }

  /** Lets running handlers finish and commits their offsets, up to the drain timeout. */
  async function drain(): Promise<void> {
    stopReaders();
    const ended = Promise.all(owned.map((reader) => reader.ended)).then(committer?.flush);
    if (await endsWithin(ended, drainMs)) return;
    abortHandlers();
    if (await endsWithin(ended, ABORT_GRACE_MS)) return;
    log.error("Leaving the group while a handler is still running", {
      waitedMs: drainMs + ABORT_GRACE_MS,
    });
  }

  /**
   * Runs one membership until it is stopped or the topic gains partitions. Resolves after running handlers have
   * drained.
   */
  async function runMembership(
    stopped: AbortSignal,
    admin: ConsumerAdmin,
    watchdog: Watchdog,
  ): Promise<void> {
    // Counted before joining, so that the assignment covers at least this many partitions.
    const known = await countPartitions(admin, topic.name, stopped);
    if (stopped.aborted) return;
    const logRange = createLogRanges(admin, group, topic.name);
    const rejoin = new AbortController();
    const signal = AbortSignal.any([stopped, rejoin.signal]);
    await using member: Member = backend.openMember({
      group,
      topic,
      log,
      stuckMs,
      onAssigned(partitions, id) {
        memberId = id;
        if (signal.aborted) loseAll();
        else assign(member, partitions, logRange);
      },
      onLost: loseAll,
      onFetched: (partition, fetched) => readers.get(partition)?.offer(fetched) ?? false,
    });
    const ended = new AbortController();
    // At once, because a reader could start another batch before the member has stopped.
    signal.addEventListener("abort", stopReaders, { signal: ended.signal });
    if (backend.hasFixedPartitions !== true)
      void waitForAddedPartitions(admin, topic.name, known, ended.signal).then((partitions) => {
        if (partitions === undefined) return;
        log.info("Rejoining the group so that all partitions are assigned", { partitions });
        rejoin.abort();
      });
    try {
      // The watchdog can only win this race by rejecting.
      await Promise.race([member.consume(signal), watchdog.watch(() => owned, ended.signal)]);
    } finally {
      ended.abort();
    }
    await drain();
  }

  async function run(signal: AbortSignal): Promise<void> {
    await using admin = backend.openAdmin();
    const watchdog = createWatchdog({ stuckMs, logRanges: () => admin.logRanges(topic.name) });
    let failures = 0;
    while (!signal.aborted) {
      const startedAt = performance.now();
      try {
        await runMembership(signal, admin, watchdog);
        loseAll();
      } catch (error) {
        loseAll();
        if (signal.aborted) break;
        if (performance.now() - startedAt > STABLE_MS) failures = 0;
        failures += 1;
        membershipProblem = `group ${group} is not consuming: ${healthErrorText(error)}`;
        log.warn("Consuming was interrupted; retrying", { failures, error });
        await pause(backoff(failures, 500, MAX_RETRY_WAIT_MS), signal);
      }
    }
    owned = [];
    membershipProblem = `the consumer has left group ${group}`;
  }

  return {
    run,
    abortHandlers,
    reopen: (partition) => readers.get(partition)?.reopen(),
    get unhealthyReason() {
      if (membershipProblem !== undefined) return membershipProblem;
      const failed = owned.find(({ unhealthyReason }) => unhealthyReason !== undefined);
      return failed && `${topic.name} partition ${failed.partition.partition}: ${failed.unhealthyReason}`;
    },
    get isJoined() {
      return membershipProblem === undefined;
    },
    get assignment() {
      return owned.map(({ partition }) => partition);
    },
    get memberId() {
      return memberId;
    },
  };
}

/** Whether the promise resolves within the timeout. */
async function endsWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  return within(ms, "Draining", work).then(
    () => true,
    () => false,
  );
}

type LogRanges = (partition: number) => Promise<LogRange>;

/** Looks up a partition's offset range. Concurrent lookups share one request. */
function createLogRanges(admin: ConsumerAdmin, group: string, topic: string): LogRanges {
  let pending:
    | Promise<[Awaited<ReturnType<ConsumerAdmin["logRanges"]>>, ReadonlyMap<number, bigint>]>
    | undefined;
  return async (partition) => {
    pending ??= Promise.all([admin.logRanges(topic), admin.committedOffsets(group, topic)]).finally(() => {
      pending = undefined;
    });
    const [ranges, committed] = await pending;
    const range = ranges.get(partition);
    if (range === undefined) throw new EventLogError(`topic ${topic} no longer has partition ${partition}`);
    return { ...range, committed: committed.get(partition) };
  };
}
