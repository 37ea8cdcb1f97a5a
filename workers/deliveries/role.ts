import { createChannelListener } from "#postgres/db/listener.ts";
import { DELIVERIES_CHANNEL } from "#postgres/deliveries/wakeups.ts";
import { type Logger } from "#runtime/log.ts";

import { createPeriodicTask, type PeriodicTask } from "../periodic.ts";
import { type Role } from "../role.ts";
import { type Scheduler } from "./scheduler.ts";

export interface DeliverRoleOptions {
  readonly scheduler: Scheduler;
  /** Their failures are notes, because deliveries go on without them. */
  readonly tasks: readonly PeriodicTask[];
  readonly databaseUrl: string;
  readonly pollMs: number;
  /** How long requests in flight may take to finish when the worker stops. */
  readonly drainMs: number;
  readonly log: Logger;
}

/** Sends webhooks. It needs only PostgreSQL, so deliveries go on while Kafka is unavailable. */
export function createDeliverRole({
  scheduler,
  tasks,
  databaseUrl,
  pollMs,
  drainMs,
  log,
}: DeliverRoleOptions): Role {
  const polling = createPeriodicTask("Looking for due deliveries", pollMs, log, () => scheduler.poll());
  const listener = createChannelListener({
    url: databaseUrl,
    channel: DELIVERIES_CHANNEL,
    onNotify: (payload) => (payload ? scheduler.wake(Number(payload)) : polling.wake()),
    log,
  });
  return {
    name: "deliver",
    dependencies: ["postgresql"],
    ready: Promise.resolve(),
    failed: false,
    get unhealthyReason() {
      return polling.error;
    },
    get note() {
      const notes = [...scheduler.problems.slice(0, 3), ...tasks.flatMap(({ error }) => error ?? [])];
      return notes.length === 0 ? undefined : notes.join(" ");
    },
    async run(signal) {
      listener.open();
      await Promise.all([
        polling.run(signal).then(() => scheduler.stop(drainMs)),
        ...tasks.map((task) => task.run(signal)),
      ]);
      listener.close();
    },
  };
}
