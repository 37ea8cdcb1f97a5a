import { type DeliveryWorker } from "#core/deliveries/misconfiguration.ts";
import { type Database } from "#postgres/db/pool.ts";
import { probeWrites } from "#postgres/db/health/probe.ts";
import { type DeliveryOverview, readOverview } from "#postgres/deliveries/statistics.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";
import { QUEUE_SETTINGS } from "#postgres/subscriptions/queue.ts";
import { repeat } from "#runtime/periodic.ts";
import { READING, type ServerContext } from "../context.ts";
import { type FeatureParts } from "../feature.ts";
import { type StatusFinding } from "../status/finding.ts";

const INTERVAL_MS = 5_000;
const STATE_LABELS = { ACTIVE: "active", PAUSED: "paused", DISABLED: "disabled" } as const;
const START_WORKER = "Start a worker, or add deliver to WEIR_WORKER_ROLES.";
const NO_WORKER = `Subscriptions exist, but no worker has the deliver role, so no webhook is sent. ${START_WORKER}`;

/** Reports the state of delivery in gauges and /readyz. It runs in the server, because it must work with no worker. */
export function deliveryMonitorFeature(context: ServerContext): FeatureParts {
  const { resources, telemetry, budget } = context;
  const database = budget.open("read", {
    readOnly: true,
    settings: { ...READING.settings, ...QUEUE_SETTINGS },
  });
  const log = context.log.scope("deliveries");
  // Unknown values are left out rather than reported stale.
  let workers: readonly DeliveryWorker[] | undefined;
  let hasTenants = false;
  let isWorkerMissing = false;
  let states: DeliveryOverview["states"] = [];
  let subscriptions: DeliveryOverview["subscriptions"] = [];
  let expectations: DeliveryOverview["expectations"] = [];

  for (const [gauge, field] of [
    ["weir.subscriptions", "subscriptions"],
    ["weir.subscriptions.open_circuits", "openCircuits"],
    ["weir.deliveries.backlog", "backlog"],
    ["weir.deliveries.oldest.age", "oldestSeconds"],
    ["weir.deliveries.failed", "failed"],
  ] as const)
    resources.use(
      telemetry.observe(gauge, () => states.map((row) => [{ state: STATE_LABELS[row.state] }, row[field]])),
    );
  for (const [gauge, field] of [
    ["weir.subscription.backlog", "backlog"],
    ["weir.subscription.late", "late"],
    ["weir.subscription.oldest_age_seconds", "oldestSeconds"],
  ] as const)
    resources.use(
      telemetry.observe(gauge, () => subscriptions.map((row) => [{ subscription: row.id }, row[field]])),
    );
  for (const field of ["silent", "overdue"] as const)
    resources.use(
      telemetry.observe(`weir.subscription.${field}`, () =>
        expectations.map((row) => [{ subscription: row.id }, row[field]]),
      ),
    );
  resources.use(
    telemetry.observe("weir.deliveries.workers", () => (workers === undefined ? [] : [[{}, workers.length]])),
  );
  resources.use(
    telemetry.observe("weir.deliveries.misconfigured_workers", () =>
      workers === undefined
        ? []
        : [
            [{ cause: "secret_keys" }, workers.filter(({ lacksKey }) => lacksKey).length],
            [{ cause: "clock" }, workers.filter(({ clockOffsetMs }) => clockOffsetMs !== 0).length],
          ],
    ),
  );
  resources.use(
    telemetry.observe("weir.tenants.subscribed", () =>
      workers === undefined ? [] : [[{}, Number(hasTenants)]],
    ),
  );

  async function refresh(signal: AbortSignal): Promise<void> {
    try {
      const overview = await readOverview(database, signal);
      ({ workers, states, subscriptions, expectations, hasTenants } = overview);
      isWorkerMissing =
        lacksWorker(overview) &&
        // If PostgreSQL refuses writes, running workers cannot announce themselves, and only seem to be missing.
        (await probeWrites(context.adminDatabase)) === undefined;
    } catch (error) {
      if (workers !== undefined && !signal.aborted)
        log.warn("Failed to read the delivery statistics", { error });
      [workers, states, subscriptions, expectations, isWorkerMissing] = [undefined, [], [], [], false];
    }
  }

  const run = (signal: AbortSignal) =>
    repeat({ name: "Monitoring deliveries", intervalMs: INTERVAL_MS, signal }, () => refresh(signal));
  return {
    tasks: [{ name: "delivery monitor", ready: Promise.resolve(), run }],
    note: () => (isWorkerMissing ? NO_WORKER : undefined),
  };
}

/** Finds that subscriptions exist, and no worker has the deliver role. */
export async function checkDeliverRole(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  // Cheaper than the overview, and usually enough.
  if ((await listDeliveryWorkers(database, signal)).length > 0) return [];
  if (!lacksWorker(await readOverview(database, signal))) return [];
  const [title, message] = [
    "No worker has the deliver role",
    `No webhook is sent, and no expectation is checked. ${START_WORKER}`,
  ];
  return [{ code: "DELIVER_ROLE_MISSING", status: "problem", resource: "", check: "server", title, message }];
}

function lacksWorker({ workers, states, hasTenants }: DeliveryOverview): boolean {
  return workers.length === 0 && (hasTenants || states.some(({ subscriptions }) => subscriptions > 0));
}
