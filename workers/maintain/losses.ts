import { type Task } from "#core/store/maintenance.ts";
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
      const periods = await listLossPeriods(db, { topic, isLogGone: false }, signal);
      unacknowledged = periods.filter(({ acknowledgedAt }) => acknowledgedAt === undefined).length;
    },
  };
}
