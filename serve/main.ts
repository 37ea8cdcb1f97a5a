import { once } from "node:events";

import { openEventLog } from "#event-log/open.ts";
import { sessionSettingsOf } from "#event-store/installation.ts";
import { createBudget } from "#postgres/db/budget/budget.ts";
import { servePools } from "#postgres/db/budget/pools.ts";
import { adoptHostVariables, groupsInUse } from "#runtime/config.ts";
import { runProcess } from "#runtime/process.ts";
import { OperatorError } from "#runtime/service.ts";

import { SETTINGS as SERVER_SETTINGS } from "../server/context.ts";
import { createSharedPulls } from "../server/deliveries/pull/shared-with-workers.ts";
import { type Feature } from "../server/feature.ts";
import { FEATURES } from "../server/features.ts";
import { createServer } from "../server/server.ts";
import { SETTINGS as WORKER_SETTINGS } from "../workers/context.ts";
import { PREPARE_SETTINGS, prepareInstallation, WAIT_MS } from "../workers/prepare.ts";
import { type Role } from "../workers/role.ts";
import { createWorkers } from "../workers/workers.ts";

// `weir serve`

adoptHostVariables();
await runProcess({
  name: "serve",
  needs: groupsInUse([...PREPARE_SETTINGS, ...SERVER_SETTINGS, ...WORKER_SETTINGS]),
  async start(process) {
    const { config, log, stopping } = process;
    if (config.http.processes > 1)
      throw new OperatorError(
        "`weir serve` is one process. Unset WEIR_SERVER_PROCESSES, or run `weir server` and `weir workers`.",
      );

    stopping.throwIfAborted();
    // A migration can take long, and is safe to interrupt.
    const errors = await Promise.race([
      prepareInstallation(config, log.scope("setup"), { allowsNewer: true }),
      once(stopping, "abort").then(() => []),
    ]);
    stopping.throwIfAborted();
    if (errors.length > 0) throw new OperatorError(errors.join(" "));

    const settings = sessionSettingsOf(config.opensearch.cluster);
    const budget = process.resources.use(
      createBudget({ kind: "serve", pools: servePools(config), config, settings, log }),
    );
    // Shared, so that what the server appends can go straight to the workers.
    const eventLog = process.resources.use(await openEventLog(config, log, budget));
    const shared = { ...process, budget, eventLog, pulls: createSharedPulls() };
    const workers = await createWorkers(
      { ...shared, log: log.scope("workers") },
      WAIT_MS + config.database.connectTimeoutMs,
    );
    const features = [...FEATURES, ...workers.roles.map(reportRole)];
    const server = await createServer({ ...shared, log: log.scope("server") }, features);
    // Services stop in reverse order, so the workers still store while the server finishes its calls.
    return [...workers.services, ...server];
  },
});

/** Shows a role's trouble in /readyz. It is only a note, because a process that cannot store can still accept events. */
function reportRole(role: Role): Feature {
  return () => ({
    note() {
      const text = role.unhealthyReason ?? role.note;
      return text && `${role.name}: ${text}`;
    },
  });
}
