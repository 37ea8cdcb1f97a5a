import { formatConsumerName } from "#core/consumers/name.ts";
import { listGroups } from "#postgres/consumers/checkpoints.ts";
import { listSkipped } from "#postgres/consumers/skips.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type StatusFinding, type Report, type Summary } from "../status/finding.ts";
import { observedState, toConsumerMessage } from "./mappers.ts";
import { type GroupLog, type SnapshotSources, takeSnapshot } from "./snapshot.ts";

/** Finds the consumer groups that are not running, have a live worker with an error, or have skipped events that can still be stored. */
export async function checkConsumers(sources: SnapshotSources, signal: AbortSignal): Promise<Report> {
  const groups = [...new Set([sources.group, ...(await listGroups(sources.database))])].toSorted();
  const [findings, summaries]: [StatusFinding[], Summary[]] = [[], []];
  for (const snapshot of await Promise.all(groups.map((group) => takeSnapshot(sources, group, signal)))) {
    const { group, members, control } = snapshot;
    const resource = formatConsumerName(group);
    const live = members.filter(({ gone }) => !gone);
    const state = observedState(members, control.desired);
    const lag = toConsumerMessage(snapshot).lag?.toLocaleString("en") ?? "unknown";
    const lastError = [...new Set(live.flatMap(({ error }) => error || []))].join(". ");
    if (state === "RUNNING" && lastError === "")
      // The check of storing reports it as a problem if the lag stays unknown.
      summaries.push({
        part: resource,
        detail: `running, workers: ${live.length}, lag: ${lag}`,
        skipped: lag === "unknown",
      });
    else
      findings.push({
        code: "CONSUMER_NOT_RUNNING",
        status: "problem",
        resource,
        title: `Consumer group ${group}: ${state === "RUNNING" ? "failing" : (state?.toLowerCase() ?? "no workers")}`,
        message: `Workers: ${live.length}, lag: ${lag}.`,
        actions: [{ purpose: "To see more", command: `weir consumers show ${group}`, kind: "VIEW" }],
        since: control.desired === "RUNNING" ? undefined : control.changedAt,
        ...(lastError !== "" && { lastError }),
      });
    if (group === sources.group && snapshot.log !== undefined)
      findings.push(...(await findSkipped(sources, snapshot.log, signal)));
  }
  return { findings, summaries };
}

async function findSkipped(
  sources: SnapshotSources,
  { ranges }: GroupLog,
  signal: AbortSignal,
): Promise<StatusFinding[]> {
  const firsts = new Map<number, bigint>();
  let records = 0n;
  for (const { partition, from, to, kind } of await listSkipped(sources.database, sources, signal)) {
    const start = ranges.get(partition)?.start ?? to;
    if (kind !== "RESTART" || to <= start) continue;
    const first = from > start ? from : start;
    records += to - first;
    firsts.getOrInsert(partition, first);
  }
  if (records === 0n) return [];
  const target = Array.from(firsts, ([partition, offset]) => `${partition}=${offset}`).join();
  return [
    {
      code: "EVENTS_SKIPPED",
      status: "note",
      resource: "",
      check: "skipped events",
      title: "A reset has skipped events",
      message: `The event log still has records that were neither stored nor delivered: up to ${records.toLocaleString("en")}.`,
      actions: [
        {
          purpose: "To store and deliver them",
          command: weirCommand(`consumers restart ${sources.group} --to ${target}`),
        },
      ],
    },
  ];
}
