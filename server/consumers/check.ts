import { formatConsumerName } from "#core/consumers/name.ts";
import { listGroups } from "#postgres/consumers/checkpoints.ts";
import { type Action } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type StatusFinding, type Report, type Summary } from "../status/finding.ts";
import { observedState, toConsumerMessage } from "./mappers.ts";
import { findSkipped, type Skipped } from "./skipped.ts";
import { type SnapshotSources, takeSnapshot } from "./snapshot.ts";

/** Finds the consumer groups that are not running, have a live worker with an error, or have skipped events that nobody has dealt with. */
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
    const skipped = await findSkipped(sources, snapshot, signal);
    if (skipped !== undefined) findings.push(toSkippedFinding(group, skipped));
  }
  return { findings, summaries };
}

function toSkippedFinding(group: string, { records: skipped, storable }: Skipped): StatusFinding {
  const sentences = [
    `Some records of the event log were neither stored nor delivered: up to ${skipped.toLocaleString("en")}.`,
    "No sum is complete until you store them or acknowledge the skip.",
  ];
  const actions: Action[] = [];
  if (storable !== undefined) {
    const { records, firstOffsets } = storable;
    if (records < skipped)
      sentences.push(
        `The event log still has ${records === 0n ? "none" : records.toLocaleString("en")} of them.`,
      );
    const target = Array.from(firstOffsets, ([partition, offset]) => `${partition}=${offset}`).join();
    const command = weirCommand(`consumers restart ${group} --to ${target}`);
    if (records > 0n) actions.push({ purpose: "To store and deliver them", command });
  }
  actions.push({ purpose: "To do without them", command: weirCommand("audit --acknowledge-loss") });
  return {
    code: "EVENTS_SKIPPED",
    status: "note",
    resource: "",
    check: "skipped events",
    title: "Events were skipped",
    message: sentences.join(" "),
    actions,
  };
}
