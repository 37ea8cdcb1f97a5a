import { formatConsumerName } from "#core/consumers/name.ts";
import { StoreUnavailableError } from "#core/store/store.ts";
import { rootCause, ThrottledError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import { within } from "#event-log/waiting.ts";
import { type StoreProvider } from "#event-store/index.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Action } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";

import {
  type GroupLog,
  type GroupSnapshot,
  logTimeoutMs,
  type SnapshotSources,
  takeSnapshot,
} from "../consumers/snapshot.ts";
import { type CheckpointAges } from "./checkpoint-ages.ts";
import { type StatusFinding, type Report } from "./finding.ts";
import { checkLosses } from "./losses.ts";
import { ago, formatWait, STOPPED_AFTER_MS } from "./problem.ts";

/** What {@link checkStoring} reads. */
export interface StoringSources extends SnapshotSources {
  readonly admin: SnapshotSources["admin"] & Pick<Admin, "hasTopic" | "offsetAt">;
  readonly checkpointAges: CheckpointAges;
}

const THROTTLED =
  "Kafka throttles Weir's reads, and never returns a record batch that is larger than about ten seconds of the quota. " +
  "Raise the quota consumer_byte_rate of Weir's user or client id to at least a fifth of WEIR_TOPIC_EVENTS_MAX_SIZE.";
const BLOCKED = "Another producer's open transaction holds the events back until it is committed or aborted.";

/** Finds the losses of the event log and of OpenSearch, and partitions that store nothing although events wait. */
export async function checkStoring(sources: StoringSources, signal: AbortSignal): Promise<Report> {
  const snapshot = await takeSnapshot(sources, sources.group, signal);
  const losses = await checkLosses(sources, snapshot, signal);
  const { findings, unchecked } = await findStalls(sources, snapshot, await sources.checkpointAges(signal));
  return { findings: [...losses, ...findings], summaries: [], unchecked };
}

/** Finds OpenSearch indices that are lost, closed, blocked or another installation's, or whose settings lose events. */
export async function checkIndices(
  database: Database,
  find: StoreProvider["findIndexProblem"],
): Promise<StatusFinding[] | Report> {
  const found = await find?.(database).catch((error: unknown) => {
    if (error instanceof StoreUnavailableError) return error;
    throw error;
  });
  if (found === undefined) return [];
  if (found instanceof Error) return { findings: [], summaries: [], unchecked: found };
  const title = "Some OpenSearch indices cannot be used";
  return [{ ...found, code: "INDICES_UNUSABLE", status: "problem", resource: "", check: "indices", title }];
}

/** Finds the partitions of a running group that make no progress although events wait. */
export async function findStalls(
  sources: Omit<StoringSources, "checkpointAges">,
  { group, control, checkpoints, log, logError }: GroupSnapshot,
  ages: ReadonlyMap<number, number>,
): Promise<Pick<Report, "findings" | "unchecked">> {
  if (log === undefined) return { findings: [], unchecked: logError };
  const now = Date.now();
  const runningMs = control.desired === "RUNNING" ? now - Number((control.changedAt ?? 0n) / 1_000n) : 0;
  const cutoff = now - STOPPED_AFTER_MS;
  let unchecked: Error | undefined;

  async function hasOldEvent(
    partition: number,
    { oldestByPartition, unreadable }: GroupLog,
  ): Promise<boolean> {
    const oldest = oldestByPartition.get(partition);
    if (oldest !== undefined) return oldest <= cutoff;
    const next = unreadable.get(partition)?.offset;
    if (next === undefined)
      throw new Error(`the checkpoint of partition ${partition} is beyond the log's end`);
    // Neither a quota on reads nor an open transaction holds up a search by time.
    const search = sources.admin.offsetAt({ topic: sources.topic, partition }, cutoff);
    const recent = await within(logTimeoutMs(sources.database), "Looking up an offset", search);
    // Only a timestamp in the future makes a record that was stored long ago seem recent.
    if (recent !== undefined && recent < next)
      throw new Error(`partition ${partition} cannot be read at offset ${next}`);
    return recent !== next;
  }

  // These have a finding about the loss.
  const replaced = checkpoints.filter(
    ({ topic, partition, logId }) =>
      topic === sources.topic && isDifferentLog(logId, log.ranges.get(partition)?.topicId),
  );
  // An old event alone shows only a backlog, and an old checkpoint alone a quiet partition.
  const still = [...log.ranges.keys()]
    .filter((partition) => !replaced.some((each) => each.partition === partition))
    .filter((partition) => Math.min(ages.get(partition) ?? Infinity, runningMs) >= STOPPED_AFTER_MS)
    .toSorted((a, b) => a - b);
  const areOld = await Promise.all(
    still.map((partition) => hasOldEvent(partition, log).catch((error: Error) => void (unchecked = error))),
  );
  const stalled = still.filter((_, index) => areOld[index]);
  return { findings: stalled.length === 0 ? [] : [describeStall(group, log, stalled)], unchecked };
}

function describeStall(group: string, log: GroupLog, partitions: readonly number[]): StatusFinding {
  const unreadable = partitions.flatMap((partition) => log.unreadable.get(partition) ?? []);
  const waitMs =
    Date.now() - Math.min(...partitions.map((each) => log.oldestByPartition.get(each) ?? Infinity));
  const isKnown = unreadable.length === 0;
  const error = unreadable.find((each) => each.error)?.error;
  const isThrottled = unreadable.some((each) => rootCause(each.error) instanceof ThrottledError);
  const show: Action = {
    purpose: "To see their consumer group",
    command: weirCommand(`consumers show ${group}`),
    kind: "VIEW",
    resource: formatConsumerName(group),
  };
  return {
    code: "STORING_STOPPED",
    status: "problem",
    resource: "",
    title: "Events are not being stored",
    since: isKnown ? ago(waitMs) : undefined,
    message:
      `The oldest event has waited ${isKnown ? formatWait(waitMs) : "over a minute"}, and no progress is made in ${partitions.length === 1 ? "partition" : "partitions"} ${partitions.join(", ")}.` +
      (partitions.some((each) => isBlocked(log, each)) ? ` ${BLOCKED}` : ""),
    ...(isThrottled ? { remedy: THROTTLED } : { remedy: "Read the workers' /readyz.", actions: [show] }),
    ...(error && { lastError: error.message }),
  };
}

function isBlocked({ ranges, unreadable }: GroupLog, partition: number): boolean {
  return (unreadable.get(partition)?.offset ?? -1n) >= ranges.get(partition)!.stable;
}
