import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";

import { type EventWriter } from "#core/store/writer.ts";
import { classify, isWrongAssumption } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { type TransactionSource, type Tx } from "../db/tx.ts";
import { type LocalReceivers } from "../deliveries/fan-out.ts";
import { type Claim } from "../consumers/claims.ts";
import { createListCheck } from "../erasures/list.ts";
import { createAssumptions } from "./assumptions.ts";
import {
  type Batch,
  type ClaimedBatch,
  commitBatches,
  commitNewEvents,
  isReread,
  type PersistResult,
} from "./commit.ts";

/** A larger batch gets its own transaction, because its rows cost more than the transaction does. */
const MAX_SMALL_BATCH_EVENTS = 100;
const MAX_SHARED_EVENTS = 500;
/** Limits how long a lock on one partition delays the others in a shared transaction. */
const SHARED_LOCK_TIMEOUT_MS = 200;

/** Stores batches, using group commit for small ones. */
export interface BatchWriter {
  /**
   * Like {@link commitBatches} for one batch, but small batches that arrive while a shared transaction is running are queued and committed
   * together in the next one. Events that are on the list of erased events are stored in their erased form.
   */
  persist(claim: Claim, batch: Batch): Promise<PersistResult>;
}

interface Queued extends ClaimedBatch {
  /** Set when its shared transaction starts. Resolves to undefined if the batch must be retried on its own. */
  result: Promise<PersistResult | undefined> | undefined;
  /** Starts the transaction's span in this batch's trace. */
  readonly startSpan: Database["startSpan"];
}

/** See {@link BatchWriter}. */
export function createBatchWriter(
  db: Database,
  store: EventWriter<Tx>,
  receivers: LocalReceivers = {},
): BatchWriter {
  const applyErasures = createListCheck(db);
  const assumptions = createAssumptions();
  let queue: Queued[] = [];
  let lastCommit: Promise<void> = Promise.resolve();

  async function withErasures(batches: readonly ClaimedBatch[]): Promise<readonly ClaimedBatch[]> {
    const events = [...(await applyErasures(batches.flatMap(({ batch }) => batch.events)))];
    return batches.map(({ claim, batch }) => ({
      claim,
      batch: { ...batch, events: events.splice(0, batch.events.length) },
    }));
  }

  async function commitAlone(batch: ClaimedBatch): Promise<PersistResult> {
    const [result] = await commitBatches(db, store, await withErasures([batch]), receivers);
    return result!;
  }

  /** Tries the way with the fewest round trips first. */
  async function commitTogether(batches: readonly Queued[]): Promise<readonly PersistResult[]> {
    const traced = { ...db, startSpan: () => startSpans(batches) };
    const options = { ...receivers, lockTimeoutMs: SHARED_LOCK_TIMEOUT_MS, onRead: assumptions.learn };
    const assumed = assumptions.about(batches.flatMap(({ batch }) => batch.events));
    if (assumed !== undefined) {
      try {
        const results = await commitNewEvents(traced, store, batches, { ...options, assumed });
        return results ?? (await commitBatches(traced, store, await withErasures(batches), options));
      } catch (error) {
        if (!isWrongAssumption(error)) throw error;
        assumptions.failed();
      }
    }
    const checked = await withErasures(batches);
    const results = await commitNewEvents(traced, store, checked, options);
    return results ?? commitBatches(traced, store, checked, options);
  }

  async function commitQueued(): Promise<void> {
    // Lets the partitions of the previous transaction queue their next batches, which would otherwise miss this one.
    await setImmediate();
    let events = 0;
    const end = queue.findIndex(({ batch }) => (events += batch.events.length) > MAX_SHARED_EVENTS);
    const batches = end === -1 ? queue : queue.slice(0, end);
    queue = end === -1 ? [] : queue.slice(end);
    const results = commitTogether(batches).catch((error: unknown) => {
      if (classify(error) === "unavailable") throw error;
      // Nothing was written. Retrying each batch on its own shows which one caused the error.
      return undefined;
    });
    for (const [index, each] of batches.entries()) each.result = results.then((all) => all?.[index]);
    await Promise.allSettled(batches.map(async ({ result }) => result));
  }

  return {
    async persist(claim, batch) {
      if (!canShareTransaction(claim, batch)) return commitAlone({ claim, batch });
      const startSpan = db.startSpan && AsyncResource.bind(db.startSpan);
      const queued: Queued = { claim, batch, result: undefined, startSpan };
      queue.push(queued);
      lastCommit = lastCommit.then(() => (queued.result === undefined ? commitQueued() : undefined));
      await lastCommit;
      return (await queued.result) ?? commitAlone({ claim, batch });
    },
  };
}

/** A shared transaction appears in the trace of each of its batches. */
function startSpans(batches: readonly Queued[]): ReturnType<NonNullable<TransactionSource["startSpan"]>> {
  const spans = batches.flatMap(({ startSpan }) => startSpan?.() ?? []);
  return {
    set: (attributes) => spans.forEach((span) => span.set(attributes)),
    end: (error) => spans.forEach((span) => span.end(error)),
  };
}

/** Only small batches of events that are read for the first time: anything else needs extra statements that delay the queue. */
function canShareTransaction(claim: Claim, batch: Batch): boolean {
  const { events, deadLetters, conflicts, skips } = batch;
  return (
    events.length > 0 &&
    events.length <= MAX_SMALL_BATCH_EVENTS &&
    deadLetters.length === 0 &&
    !conflicts?.size &&
    skips.length === 0 &&
    !isReread(claim, batch)
  );
}
