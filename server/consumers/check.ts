import { formatConsumerName } from "#core/consumers/name.ts";
import { listGroups } from "#postgres/consumers/checkpoints.ts";

import { type Finding, type Report, type Summary } from "../status/finding.ts";
import { observedState, toConsumerMessage } from "./mappers.ts";
import { type SnapshotSources, takeSnapshot } from "./snapshot.ts";

/** Finds the consumer groups that are not running, or that have a live worker with an error. */
export async function checkConsumers(sources: SnapshotSources, signal: AbortSignal): Promise<Report> {
  const groups = [...new Set([sources.group, ...(await listGroups(sources.database))])].toSorted();
  const [findings, summaries]: [Finding[], Summary[]] = [[], []];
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
        severity: "problem",
        resource,
        title: `Consumer group ${group}: ${state === "RUNNING" ? "failing" : (state?.toLowerCase() ?? "no workers")}`,
        detail: `Workers: ${live.length}, lag: ${lag}. To see more, run: weir consumers show ${group}`,
        since: control.desired === "RUNNING" ? undefined : control.changedAt,
        ...(lastError !== "" && { lastError }),
      });
  }
  return { findings, summaries };
}
