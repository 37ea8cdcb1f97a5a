import { randomUUID } from "node:crypto";

import { type StoredEvent } from "#core/event.ts";
import { type Destination, type PullDestination } from "#core/subscriptions/subscription.ts";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Demand } from "#postgres/deliveries/pull/read-queue.ts";
import { fail, type PullLease } from "#postgres/deliveries/pull/leases.ts";
import { acknowledge, pull, type Pulled } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";
import { retryDelivery } from "#postgres/deliveries/repair.ts";
import { takeStep } from "#postgres/recoveries/steps.ts";
import {
  cancelRecovery,
  getRecovery,
  type RecoveryRange,
  type RecoveryRow,
  startRecovery,
} from "#postgres/recoveries/store.ts";
import { type LockedQueue, withQueue } from "#postgres/subscriptions/queue.ts";
import { createSubscription, updateSubscription } from "#postgres/subscriptions/store.ts";

import { persistBatch } from "../persist.ts";
import { sketchEvent } from "../postgres/fixture.ts";

export const MINUTE = 60_000;
export const PULL: PullDestination = { kind: "pull", leaseMs: MINUTE, coalesce: false };

export interface QueueOptions {
  readonly maxAgeMs?: number | undefined;
  readonly delaysMs?: readonly number[];
  readonly maxAttempts?: number | undefined;
  readonly ordered?: boolean;
  readonly destination?: Destination;
}

interface Job {
  step(): Promise<number>;
  stop(): Promise<void>;
  /** Takes steps until it has ended or must wait. */
  run(): Promise<RecoveryRow>;
}

interface Queue {
  readonly key: number;
  readonly topic: string;
  locked<T>(work: (queue: LockedQueue) => Promise<T>): Promise<T>;
  /** Accepts an event, so long ago. */
  event(name: string, ageMs?: number): StoredEvent;
  persist(...events: StoredEvent[]): Promise<unknown>;
  /** Stores events that were accepted so long ago. */
  store(ages: Readonly<Record<string, number>>): Promise<unknown>;
  readonly pullQueue: PullQueue;
  pull(demand?: Partial<Demand>, acks?: readonly PullLease[]): Promise<Pulled["leased"]>;
  end(leases: readonly PullLease[], outcome: "SUCCEEDED" | "RETRYABLE", delayMs?: number): Promise<unknown>;
  /** Pulls and acknowledges all that it can, and returns the events' ids. */
  drain(): Promise<string[]>;
  /** Moves its past back, as if that much time had passed. */
  wait(ms: number): Promise<void>;
  setMaxAge(ms: number): Promise<unknown>;
  retryAll(): Promise<void>;
  cancel(filter?: string): Promise<Job>;
  undo(): Promise<Job>;
  states(): Promise<string[]>;
}

/** A subscription with a log of its own, whose events share one key. By default it retries once, after an hour. */
export async function createQueue(
  db: Database,
  { maxAgeMs, maxAttempts, delaysMs = [60 * MINUTE], ordered = false, destination = PULL }: QueueOptions = {},
): Promise<Queue> {
  const id = randomUUID();
  const restriction = { tenant: undefined };
  const claim = await takeOver(db, { group: "persist", topic: id, partition: 0, owner: "a" });
  const retry = { delaysMs, statuses: [], maxAgeMs, maxAttempts };
  const values = { description: "", filter: `source = "/${id}"`, ordered, retry, destination, secrets: null };
  const created = await createSubscription(db, { id, restriction }, values, 100);
  if (typeof created === "string") throw new Error(created);
  const { key, uid } = created.subscription;
  const pullQueue = { key, uid, ordered, isolatedTurnAt: 0 };
  const store = createEventStore(db);
  const locked = async <T>(work: (queue: LockedQueue) => Promise<T>) => (await withQueue(db, key, work))!;
  let offset = 0n;

  const event = (name: string, ageMs = 0) =>
    sketchEvent({
      topic: id,
      source: `/${id}`,
      id: name,
      subject: "key",
      offset: offset++,
      acceptTime: Date.now() - ageMs,
    });
  const persist = (...events: StoredEvent[]) =>
    persistBatch(db, claim, {
      events,
      deadLetters: [],
      skips: [],
      nextOffset: events.at(-1)!.position.offset + 1n,
    });
  const rows = async () =>
    (
      await db.pool.query<{ id: string; text: string }>(
        `select id, event_id || ' ' || coalesce(failure_reason, state) as text from delivery.delivery
        where subscription = $1 order by id`,
        [key],
      )
    ).rows;
  const lease: Queue["pull"] = async (demand, acks) =>
    (await pull(db, store, pullQueue, { count: 10, ...demand }, acks)).leased;
  const end = (leases: readonly PullLease[], outcome: "SUCCEEDED" | "RETRYABLE", delayMs?: number) =>
    outcome === "SUCCEEDED"
      ? acknowledge(db, pullQueue, leases)
      : locked((queue) => fail(queue, store, leases, { outcome, delayMs }));

  async function start(given: Pick<RecoveryRange, "mode"> & Partial<RecoveryRange>) {
    const range = { since: 0n, until: null, byFailureTime: false, filter: "", ...given };
    const started = await locked((queue) => startRecovery(queue, range, "alice", 1));
    if (started === "limit" || !started.isNew) throw new Error("A recovery is running.");
    const job = started.recovery.id;
    async function step() {
      // A cancellation would wait for a second before it completes.
      await db.pool.query(
        `update delivery.recovery set updated_at = updated_at - interval '1 s' where id = ${job}`,
      );
      return takeStep(db, store, job, DEFAULT_TENANT_LIMITS);
    }
    return {
      step,
      stop: () => cancelRecovery(db, job),
      async run() {
        while ((await step()) === 0);
        return (await getRecovery(db, { id: job, subscription: id, restriction }))!;
      },
    };
  }

  return {
    key,
    topic: id,
    locked,
    event,
    persist,
    pullQueue,
    pull: lease,
    end,
    store: (ages: Readonly<Record<string, number>>) =>
      persist(...Object.entries(ages).map(([name, ageMs]) => event(name, ageMs))),
    async wait(ms: number) {
      const back = (column: string) => `${column} = ${column} - interval '${ms} ms'`;
      await db.pool.query(`
        update delivery.delivery set ${back("created_at")}, ${back("age_from")} where subscription = ${key};
        update delivery.subscription set ${back("updated_at")} where key = ${key};
        update delivery.recovery set ${back("updated_at")} where subscription = ${key}`);
    },
    setMaxAge: (ms: number) =>
      locked((queue) => updateSubscription(queue, { retry: { ...retry, maxAgeMs: ms } })),
    async drain() {
      const ids = [];
      for (let leases = await lease(); leases.length > 0; leases = await lease()) {
        ids.push(...leases.map(({ eventId }) => eventId));
        await end(leases, "SUCCEEDED");
      }
      return ids;
    },
    async retryAll() {
      for (const row of await rows()) await locked((queue) => retryDelivery(queue, BigInt(row.id)));
    },
    cancel: (filter = "") =>
      start({
        mode: "CANCEL",
        filter,
        logEnds: { group: "persist", topic: id, offsets: { 0: String(offset) } },
      }),
    undo: () => start({ mode: "UNDO_CANCEL" }),
    states: async () => (await rows()).map(({ text }) => text),
  };
}
