import { AsyncResource } from "node:async_hooks";

import {
  advanceCheckpoints,
  type Batch,
  type Claim,
  type ClaimedBatch,
  isReadAgain,
  persistBatch,
  type PersistResult,
} from "./claims.ts";
import { copyEvents, encodeEvents } from "./events.ts";
import { classify } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type TransactionPlace } from "../db/tx.ts";

/** A batch of more events has a transaction of its own: then its rows cost more than that does. */
const MOST_OF_BATCH = 100;
/** Events of one transaction that is shared, at most. */
const MOST_TOGETHER = 500;
/** How long a transaction that is shared waits for a lock: what one partition waits for is not to hold up the others. */
const LOCK_TIMEOUT = "200ms";

/** Stores batches of partitions. */
export interface BatchWriter {
  /**
   * As {@link persistBatch}. What comes while others are being stored waits for those and is then stored in one transaction, where
   * it is little and nothing of it is out of the ordinary. Of 1,000 events a second on twelve partitions each transaction had three,
   * and cost the worker 410 µs an event.
   */
  persist(claim: Claim, batch: Batch): Promise<PersistResult>;
}

interface Waiting extends ClaimedBatch {
  /** Whether it is stored with others; undefined while nobody tries. */
  isStored: Promise<boolean> | undefined;
  /** Begins the transaction's span in the trace of this batch. */
  readonly startSpan: Database["startSpan"];
}

/** See {@link BatchWriter}. */
export function createBatchWriter(db: Database): BatchWriter {
  let waiting: Waiting[] = [];
  let turn: Promise<void> = Promise.resolve();

  /** The first of those that wait takes the others with it. */
  async function storeWaiting(): Promise<void> {
    let events = 0;
    const end = waiting.findIndex(({ batch }) => (events += batch.events.length) > MOST_TOGETHER);
    const together = end === -1 ? waiting : waiting.slice(0, end);
    waiting = end === -1 ? [] : waiting.slice(end);
    const isStored = persistTogether({ pool: db.pool, startSpan: () => startSpans(together) }, together);
    for (const each of together) each.isStored = isStored;
    await isStored.catch(() => {});
  }

  return {
    async persist(claim, batch) {
      if (isOrdinary(claim, batch)) {
        const startSpan = db.startSpan && AsyncResource.bind(db.startSpan);
        const own: Waiting = { claim, batch, isStored: undefined, startSpan };
        waiting.push(own);
        turn = turn.then(() => (own.isStored === undefined ? storeWaiting() : undefined));
        await turn;
        if (await own.isStored)
          return {
            outcome: "stored",
            written: batch.events.length,
            duplicates: 0,
            conflicts: 0,
            redelivered: 0,
          };
      }
      return persistBatch(db, claim, batch);
    },
  };
}

/** A span for each, as one transaction is told of in the trace of every batch. */
function startSpans(batches: readonly Waiting[]): ReturnType<NonNullable<TransactionPlace["startSpan"]>> {
  const spans = batches.flatMap(({ startSpan }) => startSpan?.() ?? []);
  return {
    set: (attributes) => spans.forEach((span) => span.set(attributes)),
    end: (error) => spans.forEach((span) => span.end(error)),
  };
}

/** Some events that follow those which are stored, and nothing else. */
function isOrdinary(claim: Claim, batch: Batch): boolean {
  const { events, deadLetters, skips } = batch;
  return (
    events.length > 0 &&
    events.length <= MOST_OF_BATCH &&
    deadLetters.length === 0 &&
    skips.length === 0 &&
    !isReadAgain(claim, batch)
  );
}

/**
 * Stores batches in one transaction. false: nothing was written, as one is fenced, has an event that is there already, or was refused
 * for whatever reason that the database had; each of them alone finds out.
 */
async function persistTogether(db: TransactionPlace, batches: readonly ClaimedBatch[]): Promise<boolean> {
  try {
    const events = batches.flatMap(({ batch }) => batch.events);
    const encoded = encodeEvents(events);
    return await transaction(db, async (tx) => {
      await tx.query({ text: `set local lock_timeout = '${LOCK_TIMEOUT}'` });
      if (!(await advanceCheckpoints(tx, batches)) || !(await copyEvents(tx, events, encoded)))
        throw new Error("These batches cannot be stored together.");
      return true;
    });
  } catch (error) {
    if (classify(error) === "unavailable") throw error;
    return false;
  }
}
