import { type Database } from "#postgres/db/pool.ts";
import { type DueBatch, type EventSource, readDue } from "#postgres/deliveries/due.ts";
import {
  type Claimant,
  type ClaimedQueue,
  claimQueues,
  reloadQueues,
} from "#postgres/deliveries/push/leases.ts";
import { isProbe, readProbe } from "#postgres/deliveries/push/probe.ts";
import { type Logger } from "#runtime/log.ts";
import { type PeriodicTask } from "#runtime/periodic.ts";

import { type MemoryBudget } from "./memory-budget.ts";
import { createBatchTask } from "./batch-task.ts";
import { type Dispatcher } from "./dispatcher.ts";
import { takeFirst } from "./take-first.ts";

export interface ReaderOptions extends Claimant {
  readonly db: Database;
  readonly store: EventSource;
  readonly budget: MemoryBudget;
  readonly log: Logger;
  /** Whether the worker still wants to lease this subscription. */
  readonly wants: (key: number) => boolean;
  readonly onClaimed: (claimed: ClaimedQueue, claimedAt: number) => void;
}

/** Leases queues and reads their due deliveries, many with each statement, in the order in which they were requested. */
export interface Reader {
  readonly task: PeriodicTask;
  /** Leases a subscription if it has due deliveries. */
  claim(key: number): void;
  /** Reads the subscription if the dispatcher is loading, and otherwise its deliveries. */
  read(dispatcher: Dispatcher): void;
}

const QUEUES_PER_STATEMENT = 100;
/** The queues of a statement share these equally. */
const ROWS_PER_STATEMENT = 800;

export function createReader(options: ReaderOptions): Reader {
  const { db, store, budget, log, wants, onClaimed } = options;
  const toClaim = new Set<number>();
  const toReload = new Set<Dispatcher>();
  const toRead = new Set<Dispatcher>();

  // After a failure, the next sweep finds these queues again.
  async function claim(): Promise<void> {
    const keys = takeFirst(toClaim, QUEUES_PER_STATEMENT).filter(wants);
    if (keys.length === 0) return;
    const startedAt = performance.now();
    for (const claimed of await claimQueues(db, options, keys)) onClaimed(claimed, startedAt);
  }

  async function reload(): Promise<void> {
    const loading = [...toReload].slice(0, QUEUES_PER_STATEMENT);
    if (loading.length === 0) return;
    const leases = loading.map(({ lease }) => lease);
    const states = await reloadQueues(db, leases);
    for (const dispatcher of loading) {
      toReload.delete(dispatcher);
      dispatcher.configure(states.get(dispatcher.lease.id));
    }
  }

  async function read(): Promise<void> {
    const dispatchers = takeFirst(toRead, QUEUES_PER_STATEMENT);
    const share = Math.floor(ROWS_PER_STATEMENT / dispatchers.length);
    const reads = dispatchers.flatMap((dispatcher) => {
      const request = dispatcher.beginRead(share);
      return request === undefined ? [] : { dispatcher, request };
    });
    if (reads.length === 0) return;
    const requests = reads.map(({ request }) => request);
    const ordinary = requests.filter((request) => !isProbe(request));
    const batches = new Map<number, DueBatch>();
    try {
      const found = ordinary.length === 0 ? [] : await readDue(db.pool, store, ordinary);
      for (const [index, batch] of found.entries()) batches.set(ordinary[index]!.key, batch);
      for (const request of requests.filter(isProbe))
        batches.set(request.key, await readProbe(db.pool, store, request));
    } finally {
      // Large payloads cut off the last queues of a statement. `endRead` requests the next read, so the
      // reverse order puts those first.
      for (const { dispatcher, request } of reads.toReversed()) dispatcher.endRead(batches.get(request.key));
    }
  }

  const task = createBatchTask("Reading due deliveries", log, async () => {
    if (!budget.hasRoom) return false;
    await claim();
    await reload();
    await read();
    return toClaim.size + toReload.size + toRead.size > 0;
  });

  return {
    task,
    claim(key) {
      toClaim.add(key);
      task.wake();
    },
    read(dispatcher) {
      (dispatcher.state.name === "loading" ? toReload : toRead).add(dispatcher);
      task.wake();
    },
  };
}
