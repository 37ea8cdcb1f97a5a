import { type Admin } from "#event-log/log.ts";
import { type StoreProvider } from "#event-store/index.ts";
import { listLossPeriods, type LossPeriod } from "#postgres/accounting/loss-periods.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type GroupSnapshot, type SnapshotSources, takeSnapshot } from "../consumers/snapshot.ts";
import { abortable } from "../http/deadlines.ts";
import { type CheckpointAges } from "./checkpoint-ages.ts";
import { type Finding, type Report } from "./finding.ts";
import { ago, formatTime, formatWait, STOPPED_AFTER_MS } from "./problem.ts";

/** What {@link checkStoring} reads. */
export interface StoringSources extends SnapshotSources {
  readonly admin: SnapshotSources["admin"] & Pick<Admin, "hasTopic">;
  readonly checkpointAges: CheckpointAges;
}

const LOG_TIMEOUT_MS = 1_000;

/** Finds a deleted or replaced events topic, and partitions that store nothing although events wait. */
export async function checkStoring(sources: StoringSources, signal: AbortSignal): Promise<Report> {
  const { database, group, topic } = sources;
  const snapshot = await takeSnapshot(sources, group, signal);
  const state = await stateOfLog(sources, snapshot);
  const periods = await listLossPeriods(database, { topic, isLogGone: state !== "same" }, signal);
  const findings = [
    ...periods
      .filter(({ acknowledgedAt }) => acknowledgedAt === undefined)
      .map((period) => describeLoss(sources, period, state === "deleted")),
    ...findStalls(snapshot, await sources.checkpointAges(signal)),
  ];
  // Without the log, a stall cannot be seen.
  return { findings, isComplete: snapshot.log !== undefined, summaries: [] };
}

/** Finds OpenSearch indices that are lost, reject writes or belong to another installation. */
export async function checkIndices(
  database: Database,
  find: StoreProvider["findIndexProblem"],
): Promise<Finding[]> {
  const found = await find?.(database);
  if (found === undefined) return [];
  const [title, detail] = ["Some OpenSearch indices cannot be used", `${found.message} ${found.remedy}`];
  return [{ code: "INDICES_UNUSABLE", severity: "problem", resource: "", title, detail }];
}

/** A log that cannot be read counts as the same. /readyz reports that the log is unavailable. */
async function stateOfLog(
  { admin, topic }: StoringSources,
  { log, checkpoints }: GroupSnapshot,
): Promise<"same" | "replaced" | "deleted"> {
  const own = checkpoints.filter((each) => each.topic === topic);
  if (log !== undefined) {
    const isReplaced = own.some(({ partition, logId }) =>
      isDifferentLog(logId, log.ranges.get(partition)?.topicId),
    );
    return isReplaced ? "replaced" : "same";
  }
  if (own.length === 0) return "same";
  const exists = abortable(admin.hasTopic(topic), AbortSignal.timeout(LOG_TIMEOUT_MS));
  return (await exists.catch(() => true)) ? "same" : "deleted";
}

function describeLoss(
  { group, topic }: StoringSources,
  { since, until }: LossPeriod,
  isDeleted: boolean,
): Finding {
  const about = { severity: "problem", resource: "", part: "events topic" } as const;
  const from = since === undefined ? "" : ` after ${formatTime(since)}`;
  if (until !== undefined)
    return {
      ...about,
      code: "EVENTS_MAY_BE_LOST",
      resource: `lossPeriods/${until}`,
      title: "Events may be lost",
      detail:
        `${topic} was recreated or truncated. Events that were accepted${from}${from && " and"} before ${formatTime(until)} may be lost. ` +
        `Have their producers send them again, then run: ${weirCommand("audit --acknowledge-loss")}`,
    };
  const loss = `Events that were accepted${from} may be lost.`;
  const restart = weirCommand(`consumers restart ${group} --to earliest`);
  return isDeleted
    ? {
        ...about,
        code: "TOPIC_DELETED",
        title: "The events topic was deleted",
        detail: `${loss} Create ${topic} with \`${weirCommand("migrate")}\`, then run: ${restart}`,
      }
    : {
        ...about,
        code: "TOPIC_REPLACED",
        title: "The events topic was recreated or truncated",
        detail: `${loss} To read ${topic} from its start, run: ${restart}`,
      };
}

/** Finds the partitions of a running group that make no progress although events wait. */
export function findStalls(
  { group, control, log }: GroupSnapshot,
  ages: ReadonlyMap<number, number>,
): Finding[] {
  if (control.desired !== "RUNNING" || log === undefined) return [];
  const now = Date.now();
  const runningMs = now - Number((control.changedAt ?? 0n) / 1_000n);
  // An old event alone shows only a backlog, and an old checkpoint alone a quiet partition.
  const stalled = [...log.oldestByPartition].filter(
    ([partition, oldest]) =>
      Math.min(now - oldest, ages.get(partition) ?? Infinity, runningMs) >= STOPPED_AFTER_MS,
  );
  if (stalled.length === 0) return [];
  const partitions = stalled.map(([partition]) => partition).toSorted((a, b) => a - b);
  const waitMs = now - Math.min(...stalled.map(([, oldest]) => oldest));
  return [
    {
      code: "STORING_STOPPED",
      severity: "problem",
      resource: "",
      title: "Events are not being stored",
      since: ago(waitMs),
      detail:
        `The oldest event has waited ${formatWait(waitMs)}, and no progress is made in ${partitions.length === 1 ? "partition" : "partitions"} ${partitions.join(", ")}. ` +
        `Read the workers' /readyz, and run: ${weirCommand(`consumers show ${group}`)}`,
    },
  ];
}
