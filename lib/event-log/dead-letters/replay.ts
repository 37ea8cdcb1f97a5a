import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import {
  type NotReplayable,
  planReplay,
  type ReplayOwner,
  toReplayRecord,
} from "#core/dead-letters/replay.ts";
import { type Result } from "#core/reason.ts";
import { type EventWriter } from "#core/store/writer.ts";
import {
  type DeadLetterSelection,
  type IndexedDeadLetter,
  selectDeadLetters,
  type SelectedDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { findKeyOwners } from "#postgres/persist/idempotency-keys.ts";

import { type Admin, type OutgoingRecord } from "../log.ts";
import { type Topic } from "../topics.ts";
import { asReplayed } from "./conflicts.ts";
import { orCopy } from "./copies.ts";

// A replay and a redrive select the same dead letters and build the same records. They differ in how they publish.

/** What a replay or a redrive works with. */
export interface ReplayOptions {
  readonly db: Database;
  /** Shows which event has the idempotency key of a conflict. */
  readonly store: Pick<EventWriter<Tx>, "fetch">;
  readonly admin: Pick<Admin, "readFrom" | "readAt" | "findByKey" | "logRanges" | "hasTopic">;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name" | "partitions">;
  /** The only group and topic whose dead letters can be replayed. */
  readonly owner: ReplayOwner;
  /** The retention of the events topic, in milliseconds. */
  readonly retentionMs: number;
}

/** Returns a page of the unresolved dead letters that match, oldest first. */
export function selectForReplay(
  { db, owner, letters }: Pick<ReplayOptions, "db" | "owner" | "letters">,
  selection: Omit<DeadLetterSelection, "group" | "letterTopic" | "order" | "unresolved">,
): Promise<SelectedDeadLetters> {
  const own = { ...selection, group: owner.group, letterTopic: letters.name };
  return selectDeadLetters(db, { ...own, order: "oldest", unresolved: true, isForReplay: true });
}

/** A plan, with the record to publish if the dead letter can be replayed. */
export type PreparedReplay =
  | { readonly action: "REPLAY"; readonly attempt: number; readonly record: OutgoingRecord }
  | NotReplayable;

/**
 * Plans a dead letter that was looked up in its topic, and builds its record. The record keeps the original timestamp unless
 * retention would delete it soon, in which case it gets half the retention period. A header preserves the accept time.
 *
 * @param tx the caller's transaction, if it has one. The copy and a conflict's idempotency key are looked up in it.
 */
export async function prepareReplay(
  { db, store, owner, retentionMs }: ReplayOptions,
  letter: IndexedDeadLetter,
  inTopic: Result<DeadLetter> | undefined,
  tx?: Tx,
): Promise<PreparedReplay> {
  const read = await orCopy(tx ?? db.pool, letter, inTopic);
  const plan = planReplay(letter, read, owner);
  if (plan.action !== "REPLAY") return plan;
  if (!read?.ok) throw new Error("A dead letter that cannot be read was planned for replay.");
  const replayed = await asReplayed(read.value, letter, (events) =>
    findKeyOwners(tx ?? db.pool, store, events),
  );
  const record = {
    topic: owner.topic,
    ...toReplayRecord(replayed, plan.attempt, owner, Date.now()),
    timestamp: Math.max(replayed.timestamp, Math.ceil(Date.now() - retentionMs / 2)),
  };
  return { ...plan, record };
}
