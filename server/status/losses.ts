import { formatConsumerName } from "#core/consumers/name.ts";
import { describeIndexLosses, type IndexLoss } from "#event-store/index.ts";
import { type LossPeriod } from "#postgres/accounting/loss-periods.ts";
import { type Action } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";

import { describeAccepted, describeCause } from "../accounting/describe-loss.ts";
import { findLosses, judgeLog, type LossSources } from "../accounting/losses.ts";
import { type GroupSnapshot } from "../consumers/snapshot.ts";
import { type StatusFinding } from "./finding.ts";

/** Describes the losses of the event log and of OpenSearch. */
export async function checkLosses(
  sources: LossSources,
  snapshot: GroupSnapshot,
  signal: AbortSignal,
): Promise<StatusFinding[]> {
  const log = await judgeLog(sources, snapshot.checkpoints, snapshot.log?.ranges);
  const { periods, deletedRecords, indices } = await findLosses(sources, signal, log);
  return [
    ...periods.map((period) => describeLoss(sources, period, log.identity === "deleted")),
    ...(deletedRecords > 0n ? [describeOngoingLoss(sources.topic, deletedRecords)] : []),
    ...(indices.length > 0 ? [describeStoreLoss(indices)] : []),
  ];
}

function describeStoreLoss(indices: readonly IndexLoss[]): StatusFinding {
  const text = { title: "Stored events are lost", ...describeIndexLosses(indices) };
  return { code: "STORED_EVENTS_LOST", status: "problem", resource: "", check: "event store", ...text };
}

/** The loss gets its period only when the group moves past it, and can grow until then. */
function describeOngoingLoss(topic: string, records: bigint): StatusFinding {
  return {
    code: "EVENTS_MAY_BE_LOST",
    status: "problem",
    resource: "",
    check: "events topic",
    title: "Events are being lost",
    message:
      `Kafka has deleted records of ${topic} that were not stored: up to ${records.toLocaleString("en")} so far. ` +
      "Get the consumer group running, so that it stores the remaining events and records the loss.",
  };
}

function describeLoss({ group, topic }: LossSources, period: LossPeriod, isDeleted: boolean): StatusFinding {
  const about = { status: "problem", resource: "", check: "events topic" } as const;
  const { until } = period;
  const loss = `Events that were ${describeAccepted(period)} may be lost.`;
  if (until !== undefined)
    return {
      ...about,
      code: "EVENTS_MAY_BE_LOST",
      resource: `lossPeriods/${until}`,
      title: "Events may be lost",
      message:
        `${describeCause(topic, period)}. ${loss}` +
        (period.isFailover
          ? " Other recent changes may be undone too: see docs/operating/runbook.md#events-may-be-lost."
          : ""),
      remedy: "Have their producers send them again.",
      actions: [{ purpose: "When they have", command: weirCommand("audit --acknowledge-loss") }],
    };
  const restart: Action = {
    purpose: `To read ${topic} from its start`,
    command: weirCommand(`consumers restart ${group} --to earliest`),
    kind: "RESET_OFFSETS",
    resource: formatConsumerName(group),
  };
  return isDeleted
    ? {
        ...about,
        code: "TOPIC_DELETED",
        title: "The events topic was deleted",
        message: loss,
        actions: [{ purpose: "To create the topic", command: weirCommand("migrate") }, restart],
      }
    : {
        ...about,
        code: "TOPIC_REPLACED",
        title: "The events topic was recreated or truncated",
        message: loss,
        actions: [restart],
      };
}
