import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";

import { permissionsOf } from "#core/deliveries/pull-permissions.ts";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { type Endpoint, type Sent } from "#destinations/driver.ts";
import { type Destinations } from "#destinations/index.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { recordDispatches } from "#postgres/deliveries/push/dispatch.ts";
import { type EventSource, readDue } from "#postgres/deliveries/due.ts";
import { type LocalReceivers } from "#postgres/deliveries/fan-out.ts";
import { claimQueues, reloadQueues, sweepQueues } from "#postgres/deliveries/push/leases.ts";
import {
  backOff,
  extend,
  fail,
  postpone,
  type PullLease,
  release,
  releaseHandedOver,
} from "#postgres/deliveries/pull/leases.ts";
import { acknowledge, type HandoverTerms, pull } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue, withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import {
  createDispatcher,
  type Dispatcher,
  type DispatcherOptions,
} from "../../../workers/deliveries/dispatcher.ts";
import { createMemoryBudget } from "../../../workers/deliveries/memory-budget.ts";
import { createOriginLimiter } from "../../../workers/deliveries/origins.ts";
import { createSender, type SenderOptions } from "../../../workers/deliveries/sender.ts";
import { createSlotPool } from "../../../workers/deliveries/slots.ts";
import { silentLogger } from "../../support/logger.ts";
import { type Clock } from "../../support/deliveries/clock.ts";
import { type Outcome, type PullOptions } from "./commands.ts";

/** The way in which a subscription's deliveries are attempted. */
export interface Receiver extends LocalReceivers {
  /** The ids of the events whose attempts have begun, in runs. The caller empties it. */
  readonly begun: string[][];
  /** How long the last pull would have waited before it looked again. */
  readonly waitMs?: number;
  /** The id of the wait that storing has reserved last. */
  lastWaitId?(): bigint;
  abandon?(waitId: bigint): Promise<unknown>;
  /** Begins attempts, reading `limit` deliveries at a time. Returns whether it has looked at all that are due. */
  begin(limit: number, options: PullOptions, acknowledged: readonly string[]): Promise<boolean>;
  /** Ends the attempt of this event, and records it. */
  end(id: string, outcome: Outcome): Promise<void>;
  /** Gives back the pull lease of this event. */
  release?(id: string): Promise<unknown>;
  extend?(id: string, leaseMs: number): Promise<unknown>;
  backOff?(id: string, ms: number): Promise<unknown>;
  postpone?(id: string, time: number): Promise<unknown>;
  /** Records what has ended without an attempt. */
  flush?(): Promise<void>;
  /** Loses what Weir has in memory. */
  crash?(): void;
}

/** Code that needs more rounds than this is in a busy loop. */
export const MAX_ROUNDS = 2_000;

/** A client that pulls as PullDeliveries does. */
export function createPullClient(db: Database, store: EventSource, queue: PullQueue): Receiver {
  const leases = new Map<string, PullLease>();
  const begun: string[][] = [];
  const servers: [PullQueue, PullQueue] = [queue, { ...queue }];
  let waitMs = 0;
  // Unlike a server, it hears of no change, so the storing transaction has to notice them all.
  let waiting: (HandoverTerms & { readonly count: number }) | undefined;
  let waitId = 0n;
  return {
    begun,
    pulls: {
      noteDue() {},
      reserve: () =>
        waiting && {
          ...waiting,
          waitId: ++waitId,
          committed(leased) {
            assert(leased.length <= waiting!.count, "The wait has too many deliveries.");
            for (const lease of leased) leases.set(lease.eventId, lease);
            begun.push(...leased.map(({ eventId }) => [eventId]));
          },
          failed: () => assert.fail("The handover has failed."),
        },
    },
    lastWaitId: () => waitId,
    abandon: (id) => withPullQueue(db, queue, (locked) => releaseHandedOver(locked, id)),
    get waitMs() {
      return waitMs;
    },
    async begin(
      count,
      { maxRunLength = 1, prefetchCount = 0, server = 0, asksFirst, keepsWaiting, isOthersTurn },
      acknowledged,
    ) {
      const acks = acknowledged.map((id) => leases.get(id)!);
      const demand = { count, maxRunLength, prefetchCount };
      servers[server].isolatedTurnAt = isOthersTurn ? Infinity : 0;
      if (asksFirst) await pull(db, store, servers[server], { ...demand, isWaitOnly: true }, acks.splice(0));
      for (let round = 0; round < MAX_ROUNDS; round++) {
        const pulled = await pull(db, store, servers[server], demand, acks.splice(0));
        waitMs = pulled.nextDueMs;
        const most = count + (pulled.mayPrefetch ? prefetchCount : 0);
        assert(pulled.leased.length <= most, "The pull has too many deliveries.");
        for (const lease of pulled.leased) {
          leases.set(lease.eventId, lease);
          if (!lease.continuesRun) begun.push([]);
          assert(begun.at(-1)!.push(lease.eventId) <= maxRunLength, "A run is too long.");
        }
        const terms = keepsWaiting && pulled.isActive && pulled.nextDueMs > 0 && (await readTerms(db, queue));
        waiting = terms ? { ...terms, count } : undefined;
        if (pulled.nextDueMs !== 0) return true;
        if (pulled.leased.length > 0) return false;
      }
      assert.fail("The pull does not end.");
    },
    extend: (id, leaseMs) => withPullQueue(db, queue, (locked) => extend(locked, [leases.get(id)!], leaseMs)),
    postpone: (id, time) =>
      withPullQueue(db, queue, (locked) => postpone(locked, store, [leases.get(id)!], time)),
    backOff: (id, ms) => withPullQueue(db, queue, (locked) => backOff(locked, store, [leases.get(id)!], ms)),
    release: (id) => withPullQueue(db, queue, (locked) => release(locked, [leases.get(id)!])),
    async end(id, outcome) {
      if (outcome === "SUCCEEDED") await acknowledge(db, queue, [leases.get(id)!]);
      else await withPullQueue(db, queue, (locked) => fail(locked, store, [leases.get(id)!], { outcome }));
    },
  };
}

/** The terms of a handover, if only the length of the lease rules one out. The model's leases last for over an hour. */
function readTerms(db: Database, queue: PullQueue): Promise<HandoverTerms | false> {
  return withPullQueue(db, queue, async ({ tx, subscription }) => {
    const result = await tx.query<{ now: string }>({ text: `select ${microsSql("now()")} as now` });
    const { revision, destination } = subscription;
    const { mayHandOver } = permissionsOf({ ...subscription, destination: { ...destination, leaseMs: 0 } });
    return (
      mayHandOver && {
        uid: queue.uid,
        revision,
        leaseMs: destination.leaseMs,
        retry: subscription.retry,
        readAt: BigInt(result.rows[0]!.now),
      }
    );
  });
}

/** Longer than any run, by either clock. */
const NEVER_MS = 2 ** 30;
const WORKER = { workerId: "a", leaseMs: NEVER_MS };
/** How many reads in a row may find nothing to send or to record. */
const MAX_READS_IN_VAIN = 10;
const HTTP_STATUS = { SUCCEEDED: 200, RETRYABLE: 500, REJECTED: 400 };

/**
 * A worker's dispatcher and sender, with an endpoint that answers when it is told to. The statements that the scheduler, the
 * reader and the recorder would run in the background run here one after another.
 */
export function createWebhook(db: Database, store: EventSource, key: number, clock: Clock): Receiver {
  const requests = new Map<string, (outcome: Outcome) => void>();
  const begun: string[][] = [];
  let dispatcher: Dispatcher | undefined;
  let mustRecord = false;

  const endpoint: Endpoint = (_, { event }) => {
    const { promise, resolve } = Promise.withResolvers<Sent>();
    const time = BigInt(clock.now()) * 1_000n;
    const answer = (outcome: Outcome): void =>
      resolve({ attempt: { time, durationMs: 1, outcome, httpStatus: HTTP_STATUS[outcome] } });
    requests.set(event.id, answer);
    begun.push([event.id]);
    return { result: promise, abort: () => answer("RETRYABLE") };
  };
  const sending: SenderOptions = {
    destinations: { endpointOf: () => endpoint } as Partial<Destinations> as Destinations,
    lanes: { FAST: createSlotPool(100_000, 0), SLOW: createSlotPool(0, 0) },
    clock: { now: () => clock.now(), offsetMs: 0, observe() {} },
    origins: createOriginLimiter(),
    settings: {
      slowRequestMs: NEVER_MS,
      slowPerSecond: 1,
      probeDelayMs: NEVER_MS,
      maxProbeDelayMs: NEVER_MS,
      disableAfterMs: NEVER_MS,
    },
    telemetry: createTelemetry(silentLogger),
  };
  const dispatching: DispatcherOptions = {
    ...WORKER,
    log: silentLogger,
    budget: createMemoryBudget(() => {}),
    createSender: (loaded, events) => createSender(sending, loaded, events),
    requestRead() {},
    requestRecord: () => void (mustRecord = true),
    onUnsignable: (_, problem) => assert.fail(problem),
    onClosed: () => void (dispatcher = undefined),
  };

  async function flush(): Promise<void> {
    if (dispatcher?.state.name === "loading")
      dispatcher.configure((await reloadQueues(db, [dispatcher.lease])).get(key));
    if (!mustRecord || dispatcher === undefined) return;
    mustRecord = false;
    const report = dispatcher.beginRecord(Infinity)!;
    const options = { ...WORKER, store, wait: true, tenantLimits: DEFAULT_TENANT_LIMITS };
    await transaction(db, (tx) => recordDispatches(tx, [report], options));
    dispatcher.endRecord(report, true);
    return flush();
  }

  async function sweep(): Promise<void> {
    const due = (await sweepQueues(db, WORKER)).due.find((queue) => queue.key === key);
    if (due === undefined) return;
    dispatcher?.notice(due.revision);
    if (dispatcher !== undefined) return dispatcher.wake(due.front);
    for (const { lease, state } of await claimQueues(db, WORKER, [key])) {
      dispatcher = createDispatcher(dispatching, lease, performance.now());
      dispatcher.configure(state);
    }
  }

  return {
    begun,
    flush,
    scheduler: {
      expect: () => (created) => {
        if (created[0] === undefined) return [key];
        dispatcher?.notice(created[0].revision);
        dispatcher?.offer(created.map(({ delivery }) => delivery));
        return [];
      },
    },
    async begin(limit) {
      await sweep();
      for (let round = 0, inVain = 0; round < MAX_ROUNDS && inVain < MAX_READS_IN_VAIN; round++) {
        await flush();
        const before = begun.length;
        const request = dispatcher?.beginRead(limit);
        // After a pause, a worker lets its requests end before it takes the subscription again.
        if (request === undefined) return dispatcher?.state.name !== "draining";
        dispatcher!.endRead((await readDue(db.pool, store, [request]))[0]);
        inVain = mustRecord || begun.length > before ? 0 : inVain + 1;
      }
      assert.fail("The worker does not stop reading.");
    },
    async end(id, outcome) {
      requests.get(id)!(outcome);
      await setImmediate();
      await flush();
    },
    crash: () => dispatcher?.close(),
  };
}
