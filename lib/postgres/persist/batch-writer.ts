import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";

import { type EventWriter } from "#core/store/writer.ts";
import { classify } from "../db/errors.ts";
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
  commit(claim: Claim, batch: Batch): Promise<PersistResult>;
}

/** A group's transaction has failed and written nothing. Committing each batch on its own shows which of them is the cause. */
const RETRY_ALONE = { outcome: "retry-alone" } as const;
type GroupResult = PersistResult | typeof RETRY_ALONE;

interface Queued extends ClaimedBatch {
  /** Set when its group's transaction starts. */
  result?: Promise<GroupResult>;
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

  /** Chooses how to commit a group. A way that does not succeed writes nothing, and the next way takes more round trips. */
  async function commitCheapestWay(batches: readonly Queued[]): Promise<readonly GroupResult[]> {
    const traced = { ...db, startSpan: () => startSpans(batches) };
    const options = { ...receivers, lockTimeoutMs: SHARED_LOCK_TIMEOUT_MS, onRead: assumptions.learn };
    try {
      // One round trip, if the events are new and nothing has changed since the last transaction.
      const assumed = assumptions.about(batches.flatMap(({ batch }) => batch.events));
      let outcome = assumed
        ? await commitNewEvents(traced, store, batches, { ...options, assumed })
        : ("nothing-assumed" as const);
      if (outcome === "stored") return batches.map(allWritten);
      if (outcome === "wrong-assumption") assumptions.failed();

      // Two round trips, if the events are new.
      const checked = await withErasures(batches);
      if (outcome !== "maybe-not-new") outcome = await commitNewEvents(traced, store, checked, options);
      if (outcome === "stored") return batches.map(allWritten);

      // Step by step, which also accounts for repeated events.
      return await commitBatches(traced, store, checked, options);
    } catch (error) {
      if (classify(error) === "unavailable") throw error;
      return batches.map(() => RETRY_ALONE);
    }
  }

  async function commitNextGroup(): Promise<void> {
    // Lets the partitions of the previous transaction queue their next batches, which would otherwise miss this one.
    await setImmediate();
    let events = 0;
    const end = queue.findIndex(({ batch }) => (events += batch.events.length) > MAX_SHARED_EVENTS);
    const batches = end === -1 ? queue : queue.slice(0, end);
    queue = end === -1 ? [] : queue.slice(end);
    const results = commitCheapestWay(batches);
    for (const [index, each] of batches.entries()) each.result = results.then((all) => all[index]!);
    await Promise.allSettled(batches.map(async ({ result }) => result));
  }

  return {
    async commit(claim, batch) {
      if (!canShareTransaction(claim, batch)) return commitAlone({ claim, batch });
      const startSpan = db.startSpan && AsyncResource.bind(db.startSpan);
      const queued: Queued = { claim, batch, startSpan };
      queue.push(queued);
      lastCommit = lastCommit.then(() => (queued.result === undefined ? commitNextGroup() : undefined));
      await lastCommit;
      const result = await queued.result!;
      return result.outcome === "retry-alone" ? commitAlone({ claim, batch }) : result;
    },
  };
}

function allWritten({ batch }: ClaimedBatch): PersistResult {
  return { outcome: "stored", written: batch.events.length, duplicates: 0, conflicts: 0, redelivered: 0 };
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
