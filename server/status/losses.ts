import { formatConsumerName } from "#core/consumers/name.ts";
import { type Admin } from "#event-log/log.ts";
import { countDeletedUnread } from "#postgres/consumers/log-partitions.ts";
import { listLossPeriods, type LossPeriod } from "#postgres/accounting/loss-periods.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { type Action } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";

import { describeAccepted, describeCause } from "../accounting/describe-loss.ts";
import { type GroupSnapshot, type SnapshotSources } from "../consumers/snapshot.ts";
import { abortable } from "../http/deadlines.ts";
import { type StatusFinding } from "./finding.ts";

/** What {@link findLosses} reads. */
export interface LossSources extends SnapshotSources {
  readonly admin: SnapshotSources["admin"] & Pick<Admin, "hasTopic">;
}

const LOG_TIMEOUT_MS = 1_000;

/** Finds the losses of the events topic that nobody has acknowledged. */
export async function findLosses(
  sources: LossSources,
  snapshot: GroupSnapshot,
  signal: AbortSignal,
): Promise<StatusFinding[]> {
  const { database, topic } = sources;
  const state = await stateOfLog(sources, snapshot);
  const periods = await listLossPeriods(database, { topic, isLogGone: state !== "same" }, signal);
  const deleted =
    state === "same" ? await countDeletedUnread(database, topic, snapshot.log?.ranges, signal) : 0n;
  return [
    ...periods
      .filter(({ acknowledgedAt }) => acknowledgedAt === undefined)
      .map((period) => describeLoss(sources, period, state === "deleted")),
    ...(deleted > 0n ? [describeOngoingLoss(topic, deleted)] : []),
  ];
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

/** A log that cannot be read counts as the same. /readyz reports that the log is unavailable. */
async function stateOfLog(
  { admin, topic }: LossSources,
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
