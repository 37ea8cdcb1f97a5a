import { createDestinations } from "#destinations/index.ts";
import { type LocalScheduler } from "#postgres/deliveries/fan-out.ts";
import { QUEUE_SETTINGS } from "#postgres/subscriptions/queue.ts";
import { UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";

import { type WorkerContext } from "../context.ts";
import { createExpectationTask } from "../expectations/task.ts";
import { createNoticeTasks } from "../notices/tasks.ts";
import { createRecoveryTasks } from "../recoveries/tasks.ts";
import { createPeriodConsent } from "../retention/consent.ts";
import { type Role } from "../role.ts";
import { createClockCheck } from "./clock-check.ts";
import { createHousekeeping, createMaxAgeTask } from "./housekeeping.ts";
import { createOriginLimiter } from "./origins.ts";
import { createDeliverRole } from "./role.ts";
import { createScheduler } from "./scheduler.ts";
import { createSlotPool } from "./slots.ts";

/** Slots that every tenant, and each of the operator's webhooks, can have in the fast lane, so that it keeps going before stuck ones are moved out. */
const RESERVED_SLOTS = 4;

/** The deliver role: sends webhooks, and looks after the deliveries of all subscriptions. */
export function deliverFeature(context: WorkerContext): {
  readonly role: Role;
  readonly scheduler: LocalScheduler;
} {
  const { config, resources, telemetry, tracer, workerId, budget } = context;
  const settings = config.delivery;
  const log = context.log.scope("deliver");
  const db = budget.open("deliver", { settings: QUEUE_SETTINGS });
  const destinations = resources.use(createDestinations(config.webhooks));
  const lanes = {
    FAST: createSlotPool(settings.fastSlots, RESERVED_SLOTS),
    SLOW: createSlotPool(settings.slowSlots, 0),
  };
  resources.use(
    telemetry.observe("weir.webhook.slots", () => [
      [{ lane: "fast" }, lanes.FAST.used],
      [{ lane: "slow" }, lanes.SLOW.used],
    ]),
  );
  const { leaseMs } = settings;
  const drainMs = config.process.drainTimeoutMs;
  const scheduler = createScheduler({
    db,
    store: context.store,
    destinations,
    lanes,
    clock: createClockCheck(),
    origins: createOriginLimiter(),
    settings,
    workerId,
    leaseMs,
    drainMs,
    tenantLimits: config.tenants.limits,
    notifications: context.db.listener,
    telemetry,
    tracer,
    log,
  });
  const backOff = { activity: scheduler, maxMs: UPKEEP_BACK_OFF_MS };
  const consent = createPeriodConsent(db, settings, log);
  const role = createDeliverRole({
    scheduler,
    consent,
    tasks: [
      ...createHousekeeping(db, context.store, settings, consent, destinations.keyring, log, backOff),
      createMaxAgeTask(db, context.store, scheduler, log),
      createExpectationTask(context, db, log, scheduler),
      ...createRecoveryTasks(context, db, log, backOff),
      ...createNoticeTasks(context, db, log, backOff),
    ],
    notifications: context.db.listener,
  });
  return { role, scheduler };
}
