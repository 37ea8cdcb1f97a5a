import { type Task } from "#core/store/maintenance.ts";
import { listIndexLosses } from "#event-store/index.ts";
import { countDeletedUnread } from "#postgres/consumers/log-partitions.ts";
import { listLossPeriods } from "#postgres/accounting/loss-periods.ts";

import { type WorkerContext } from "../context.ts";

/** The task that keeps the gauge of unacknowledged losses up to date. */
export function lossesTask({ db, telemetry, resources, eventLog }: WorkerContext): Task {
  const topic = eventLog.topics[0].name;
  let unacknowledged: number | undefined;
  resources.use(
    telemetry.observe("weir.losses.unacknowledged", () =>
      unacknowledged === undefined ? [] : [[{ topic }, unacknowledged]],
    ),
  );
  return {
    name: "counting losses",
    everyMs: 0,
    // After a failure the last count stays, so that a database outage does not end the alert.
    async run(_now, signal) {
      // Only a log that applies its own retention deletes unread records. The readiness probe reports an unavailable log.
      const ranges = eventLog.applyRetention
        ? undefined
        : await eventLog.admin.logRanges(topic).catch(() => undefined);
      // The group may be paused while Kafka deletes its backlog. That loss has no period yet.
      const ongoing = (await countDeletedUnread(db, topic, ranges, signal)) > 0n ? 1 : 0;
      const periods = await listLossPeriods(db, { topic, isLogGone: false }, signal);
      const indices = (await listIndexLosses(db.pool)).length;
      unacknowledged =
        ongoing + indices + periods.filter(({ acknowledgedAt }) => acknowledgedAt === undefined).length;
    },
  };
}
