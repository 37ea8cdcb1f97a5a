import { type Listener } from "#postgres/db/listener.ts";
import { DELIVERIES_CHANNEL, PULL_PREFIX } from "#postgres/subscriptions/wakeups.ts";
import { type PeriodicTask } from "#runtime/periodic.ts";

import { type Consent } from "../retention/consent.ts";
import { type Role } from "../role.ts";
import { type Scheduler } from "./scheduler.ts";

export interface DeliverRoleOptions {
  readonly scheduler: Scheduler;
  readonly consent: Pick<Consent<unknown>, "unconfirmed">;
  /** Their failures are notes, because deliveries go on without them. */
  readonly tasks: readonly PeriodicTask[];
  readonly notifications: Listener;
}

/** Sends webhooks. It needs only PostgreSQL, so deliveries go on while Kafka is unavailable. */
export function createDeliverRole({ scheduler, consent, tasks, notifications }: DeliverRoleOptions): Role {
  const listener = notifications.on(DELIVERIES_CHANNEL, (payload) => {
    if (!payload) scheduler.sweep();
    else if (!payload.startsWith(PULL_PREFIX)) scheduler.wake(Number(payload));
  });
  return {
    name: "deliver",
    dependencies: ["postgresql", "opensearch"],
    ready: Promise.resolve(),
    failed: false,
    get unhealthyReason() {
      return scheduler.error;
    },
    get faults() {
      return [...scheduler.faults, ...tasks.flatMap(({ lastingError }) => lastingError ?? [])];
    },
    get unconfirmedRetention() {
      return consent.unconfirmed;
    },
    get note() {
      const notes = [...scheduler.problems.slice(0, 3), ...tasks.flatMap(({ error }) => error ?? [])];
      return notes.length === 0 ? undefined : notes.join(" ");
    },
    async run(signal) {
      listener.open();
      await Promise.all([scheduler.run(signal), ...tasks.map((task) => task.run(signal))]);
      listener.close();
    },
  };
}
