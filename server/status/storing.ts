import { type StoreProvider } from "#event-store/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type GroupSnapshot, takeSnapshot } from "../consumers/snapshot.ts";
import { type CheckpointAges } from "./checkpoint-ages.ts";
import { type Finding, type Report } from "./finding.ts";
import { findLosses, type LossSources } from "./losses.ts";
import { ago, formatWait, STOPPED_AFTER_MS } from "./problem.ts";

/** What {@link checkStoring} reads. */
export interface StoringSources extends LossSources {
  readonly checkpointAges: CheckpointAges;
}

/** Finds a deleted or replaced events topic, and partitions that store nothing although events wait. */
export async function checkStoring(sources: StoringSources, signal: AbortSignal): Promise<Report> {
  const snapshot = await takeSnapshot(sources, sources.group, signal);
  const findings = [
    ...(await findLosses(sources, snapshot, signal)),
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
