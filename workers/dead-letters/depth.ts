import { type Task } from "#core/store/maintenance.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";

import { type WorkerContext } from "../context.ts";

/** The task that keeps the gauge of unresolved dead letters up to date. */
export function depthTask({ db, telemetry, resources, config, eventLog }: WorkerContext): Task {
  const [{ name: topic }, { name: letterTopic }] = eventLog.topics;
  let unresolved: number | undefined;
  resources.use(
    telemetry.observe("weir.dead_letters.unresolved", () =>
      unresolved === undefined ? [] : [[{}, unresolved]],
    ),
  );
  return {
    name: "counting dead letters",
    everyMs: 0,
    async run() {
      try {
        const { partitions } = await countDeadLetters(db, {
          group: config.workers.persistGroup,
          topic,
          letterTopic,
        });
        unresolved = partitions.reduce((sum, each) => sum + Number(each.unresolved), 0);
      } catch (error) {
        // Report no value rather than a stale one.
        unresolved = undefined;
        throw error;
      }
    },
  };
}
