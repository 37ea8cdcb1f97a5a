import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";

import { type StoredEvent } from "#core/event.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { type Destination, type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { expirePullLeases } from "#postgres/deliveries/cleanup.ts";
import { applyMaxAges } from "#postgres/deliveries/expiry.ts";
import { retryDelivery } from "#postgres/deliveries/repair.ts";
import { moveStarts } from "#postgres/deliveries/starts.ts";
import { eraseDeliveries } from "#postgres/erasures/deliveries.ts";
import { commitBatches } from "#postgres/persist/commit.ts";
import { startCatchUp } from "#postgres/recoveries/catch-up.ts";
import { listRunning, takeStep } from "#postgres/recoveries/steps.ts";
import { cancelRecovery, type RecoveryRange, startRecovery } from "#postgres/recoveries/store.ts";
import { withQueue } from "#postgres/subscriptions/queue.ts";
import { findSubscription, getSubscription } from "#postgres/subscriptions/read.ts";
import {
  createSubscription,
  deleteSubscription,
  pauseSubscription,
  resumeSubscription,
  updateSubscription,
} from "#postgres/subscriptions/store.ts";

import { planRecovery } from "../../../server/recoveries/dry-run.ts";
import { warnOfRetry } from "../../../server/recoveries/warnings.ts";
import { checkCreation, checkUpdate } from "../../../server/subscriptions/conflicts.ts";
import { sketchEvent } from "../../support/postgres/fixture.ts";
import { type Clock } from "../../support/deliveries/clock.ts";
import { type Event, type Job, KEYS, LEASE, partitionOf, type Settings, type Sharing } from "./commands.ts";
import { type Status } from "./model-state.ts";
import { createPullClient, createWebhook, type Receiver } from "./receivers.ts";

export const HOUR = 3_600_000;
const GROUP = "persist";
const WEBHOOK: Destination = {
  kind: "webhook",
  url: "https://receiver.invalid",
  timeoutMs: 1_000,
  maxInFlight: 10_000,
  headerNames: [],
  format: "structured",
  signature: "hmac",
  handshake: false,
};

/** Runs after every command, so it has a name, under which each connection plans it once. */
const DELIVERIES = {
  name: "model-deliveries",
  text: `
select id, event_id,
  case when finished_at is null and failure_reason = 'CANCELLED' then 'CANCELLING' else coalesce(failure_reason, state) end as status
from delivery.delivery where subscription = $1`,
};

/** A subscription in PostgreSQL, on which Weir's code runs only when it is called. */
export interface RealSubscription extends AsyncDisposable {
  readonly id: string;
  readonly key: number;
  readonly receiver: Receiver;
  /** What its creation warned of. */
  readonly warnings: readonly string[];
  /** Returns the warnings of an update without making it, or rejects if it is refused. */
  checkUpdate(changes: Partial<SubscriptionSpec>): Promise<readonly string[]>;
  update(changes: Partial<SubscriptionSpec>): Promise<unknown>;
  /** Returns the warnings of a job's dry run. */
  plan(job: Job): Promise<readonly string[]>;
  /** By event id. */
  statuses(): Promise<ReadonlyMap<string, Status>>;
  wait(hours: number): Promise<void>;
  setDelay(hours: number): Promise<unknown>;
  setSharing(sharing: Sharing): Promise<unknown>;
  count(): Promise<{ readonly backlog: number; readonly scheduled: number }>;
  pause(): Promise<unknown>;
  resume(): Promise<unknown>;
  accept(event: Event): void;
  /** Stores the next events of this key's partition. */
  store(key: number, count: number): Promise<void>;
  startJob(job: Job): Promise<void>;
  takeStep(): Promise<"running" | "waiting" | "completed">;
  stopJob(): Promise<void>;
  /** Returns its warnings. */
  retry(event: Event): Promise<readonly string[] | undefined>;
  erase(event: Event): Promise<void>;
  /** Runs a worker's tasks for expired leases and for the maximum age. */
  expire(): Promise<void>;
  restart(): Promise<void>;
}

/** A database can have one at a time, because it resets the clock. */
export async function createRealSubscription(
  db: Database,
  clock: Clock,
  { kind, ordered, maxAge, delays, maxAttempts, delay = 0, sharing }: Settings,
  history: readonly Event[],
): Promise<RealSubscription> {
  await clock.reset();
  const [topic, startedAt, store] = [randomUUID(), new Date(), createEventStore(db)];
  const pulled = { kind: "pull", leaseMs: LEASE * HOUR, coalesce: kind === "coalescing pull" } as const;
  const destination: Destination = kind === "push" ? { ...WEBHOOK, ...sharing } : { ...pulled, ...sharing };
  const retry = {
    delaysMs: delays.map((delay) => delay * HOUR),
    maxAttempts,
    statuses: [],
    maxAgeMs: maxAge && maxAge * HOUR,
  };
  const values = {
    description: "",
    filter: `source = "/${topic}"`,
    ordered,
    retry,
    delayMs: Math.round(delay * HOUR),
    destination,
    secrets: null,
  };
  const claimAll = () =>
    Promise.all(KEYS.map((partition) => takeOver(db, { group: GROUP, topic, partition, owner: "a" })));
  const log = KEYS.map(() => ({ records: [] as StoredEvent[], stored: 0 }));
  const rows = async () =>
    (await db.pool.query<{ id: string; event_id: string; status: Status }>({ ...DELIVERIES, values: [key] }))
      .rows;
  let claims = await claimAll();

  function accept({ id, key: subject, type, tenant, waited, date = 0 }: Event): void {
    const partition = partitionOf(subject);
    const { records } = log[partition]!;
    const attributes = {
      source: `/${topic}`,
      id,
      type,
      subject: `key ${subject}`,
      extensions: new Map(tenant === undefined ? [] : [["tenant", tenant]]),
      time: new Date(startedAt.getTime() + date).toISOString(),
    };
    const position = { topic, partition, offset: BigInt(records.length) };
    records.push({
      ...sketchEvent({ ...attributes, ...position, acceptTime: clock.now() }),
      ...(waited > 0 && { ageFrom: clock.now() - waited * HOUR }),
    });
  }

  async function storeEvents(partition: number, count: number, to?: Receiver): Promise<void> {
    const part = log[partition]!;
    const events = part.records.slice(part.stored, part.stored + count);
    if (events.length === 0) return;
    part.stored += events.length;
    const batch = { events, deadLetters: [], skips: [], nextOffset: BigInt(part.stored) };
    await commitBatches(db, store, [{ claim: claims[partition]!, batch }], {
      scheduler: to?.scheduler,
      pulls: to?.pulls,
    });
    await to?.flush?.();
  }

  for (const event of history) {
    accept(event);
    await storeEvents(partitionOf(event.key), 1);
  }
  const [ref, since] = [
    { id: topic, restriction: { tenant: undefined } },
    BigInt(startedAt.getTime()) * 1_000n,
  ];
  const created = await createSubscription(
    db,
    ref,
    values,
    1,
    "",
    history.length === 0 ? undefined : (locked) => startCatchUp(locked, since, "alice", 1),
  );
  assert(typeof created !== "string");
  const { key, uid } = created.subscription;
  const receiver =
    kind === "push"
      ? createWebhook(db, store, key, clock)
      : createPullClient(db, store, { key, uid, ordered, isolatedTurnAt: 0 });
  let job = BigInt(created.catchUp?.recovery ?? 0);
  const current = async () => (await findSubscription(db, ref))!;
  const update: RealSubscription["update"] = (changes) =>
    withQueue(db, key, (locked) => updateSubscription(locked, changes));

  function rangeOf({ mode, type, cancelled }: Job): RecoveryRange {
    assert(mode !== "CATCH_UP");
    const offsets = Object.fromEntries(
      log.map(({ records }, partition) => [partition, String(records.length)]),
    );
    return {
      mode,
      filter: type === undefined ? "" : `type = "${type}"`,
      since: cancelled ? BigInt(cancelled.since) * 1_000n : since,
      until: cancelled ? BigInt(cancelled.until) * 1_000n : null,
      byFailureTime: cancelled !== undefined,
      ...(mode === "CANCEL" && { logEnds: { group: GROUP, topic, offsets } }),
    };
  }

  return {
    id: topic,
    key,
    receiver,
    warnings: await checkCreation(db, store, values, history.length === 0 ? undefined : since, undefined),
    checkUpdate: (changes) =>
      current().then((before) => checkUpdate(db, store, before, { ...before, ...changes })),
    update,
    statuses: async () => new Map((await rows()).map((row) => [row.event_id, row.status])),
    async wait(hours) {
      await clock.advance(hours * HOUR);
      // As during a long-running transaction. The model has no starts, because they must change nothing.
      if (key % 2 === 0) await moveStarts(db, [key]);
    },
    setDelay: (hours) => update({ delayMs: Math.round(hours * HOUR) }),
    setSharing: (next) => update({ destination: { ...pulled, ...next } }),
    async count() {
      const { backlog, scheduled } = (await getSubscription(db, ref))!;
      return { backlog, scheduled };
    },
    pause: () => withQueue(db, key, pauseSubscription),
    resume: () => withQueue(db, key, resumeSubscription),
    accept,
    store: (subject, count) => storeEvents(partitionOf(subject), count, receiver),
    async plan(planned) {
      return (await planRecovery(db, store, await current(), rangeOf(planned), { endsAt: Infinity }))
        .warnings;
    },
    async startJob(next) {
      const range = rangeOf(next);
      const started = await withQueue(db, key, (locked) => startRecovery(locked, range, "alice", 1));
      assert(typeof started === "object" && started.isNew);
      job = started.recovery.id;
    },
    async takeStep() {
      // A cancellation rests for a second before it completes.
      await clock.advance(1_000);
      const waitMs = await takeStep(db, store, job, DEFAULT_TENANT_LIMITS);
      if (!(await listRunning(db)).includes(job)) return "completed";
      return waitMs === 0 ? "running" : "waiting";
    },
    stopJob: () => cancelRecovery(db, job),
    async retry({ id }) {
      const delivery = (await rows()).find((row) => row.event_id === id);
      if (delivery === undefined) return undefined;
      return withQueue(db, key, async (locked) => {
        await retryDelivery(locked, BigInt(delivery.id));
        return warnOfRetry(locked, BigInt(delivery.id));
      });
    },
    async erase({ id, key: subject }) {
      const stored = log[partitionOf(subject)]!.records.find(({ event }) => event.id === id)!;
      const keys = [{ ...fullKeyOf(stored), eraseTime: clock.now() }];
      await transaction(db, (tx) => store.erase(tx, keys));
      await eraseDeliveries(db, keys);
    },
    async expire() {
      const { signal } = new AbortController();
      await expirePullLeases(db, store, signal);
      while (!(await applyMaxAges(db, store, clock.now() - startedAt.getTime(), signal)));
    },
    async restart() {
      receiver.crash?.();
      claims = await claimAll();
    },
    async [Symbol.asyncDispose]() {
      receiver.crash?.();
      await cancelRecovery(db, job);
      await withQueue(db, key, deleteSubscription);
      await db.pool.query("delete from delivery.delivery where subscription = $1", [key]);
    },
  };
}
