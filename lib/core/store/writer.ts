import { occurredAt } from "../event-time.ts";
import { type EventSummary, type LogPosition, type StoredEvent } from "../event.ts";
import { type OffsetRange, type PartitionRange } from "./log.ts";

/**
 * Stores events, and reads them back for deliveries. Each operation takes part in the caller's transaction. A store
 * that is outside that database uses the transaction only for its own bookkeeping.
 */
export interface EventWriter<Tx> {
  /**
   * Stores the events whose source, id and time are new. An event without a time is new if no event without one has its
   * source and id. An event with an idempotency key also needs that no stored event has its source, tenant and key. Among
   * equal events, the first one wins.
   *
   * The caller opens the transaction that advances the checkpoints only when this resolves, and then calls the result
   * once for the outcome of each batch. If that transaction does not commit, the same events are new again next time.
   */
  write(batches: readonly EventBatch[]): Promise<(tx: Tx) => Promise<readonly Written[]>>;
  /**
   * Returns statements that store events without a round trip of their own. They fail with a unique violation unless `write`
   * would find every event new. Only a store in the transaction's database has this.
   */
  readonly insertNew?: (events: readonly StoredEvent[]) => readonly StatementOf<Tx>[];
  /** If a write failed because of an event's content, a sentence that says why. Any other failure is retried. */
  rejectionOf(error: unknown): string | undefined;
  /** Finds the events that cannot be stored, each with its {@link rejectionOf}. Stores nothing. */
  findRejected(
    events: readonly StoredEvent[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<StoredEvent, string>>;
  /** Returns these events with their payloads, in order. Undefined means that one is gone, never that a read failed. */
  fetch(tx: Queryable<Tx>, keys: readonly FullKey[]): Promise<readonly (StoredEvent | undefined)[]>;
  /**
   * How many stored events are known to be lost, until they are stored again or the loss is acknowledged. The count may include
   * events near the range of times. Only a store outside the transaction's database has this.
   */
  readonly countLost?: (tx: Queryable<Tx>, times: EventTimes) => Promise<number>;
  /** Lets a statement read events without the round trip of `fetch`. Only a store in the transaction's database has it. */
  readonly join?: EventJoin;
  /** Lists up to `limit` events after a key and before a time, in the order of time, source and id. */
  listKeys(tx: Tx, range: KeyRange, limit: number): Promise<readonly ListedKey[]>;
  /**
   * Replaces each of these events by `toErased` of it, in everything that the store has derived from it too. It keeps its
   * position and the time it was stored. Once the transaction has committed, no read returns or matches the old content.
   * Events that are not stored, or are erased already, are left alone. The keys are distinct.
   */
  erase(tx: Tx, keys: readonly ErasedKey[]): Promise<void>;
  /**
   * Returns the offsets of a range that committed writes account for, as the fewest ranges, in order. They include those
   * of all its stored events. It needs nothing but the transaction.
   */
  listCommitted(tx: Tx, range: PartitionRange): Promise<readonly OffsetRange[]>;
  /** Returns an offset before which `listCommitted` finds nothing in a range. The cost does not grow with the range. */
  seekCommitted(tx: Tx, range: PartitionRange): Promise<bigint>;
  /**
   * Waits for the store's background work that follows the checkpoints, and blocks it until the transaction ends. Call it
   * before moving checkpoints back or clearing them.
   */
  lockLog(tx: Tx): Promise<void>;
}

/** A range of event times. A null `until` means no limit. */
export interface EventTimes {
  readonly since: bigint;
  readonly until: bigint | null;
}

/** Joins events to another table in SQL. */
export interface EventJoin {
  /**
   * SQL: a lateral subquery for the event with a key, which is looked up only if `when` holds. The arguments are SQL
   * expressions. Its columns include the attributes, `principal` and the position, under their own names.
   *
   * With `isRecent` it may miss an event whose time is not within the last day, but its cost does not grow with the
   * time that the store covers.
   */
  byKey(
    key: Readonly<Record<"time" | "source" | "id", string>> & {
      readonly when?: string;
      readonly isRecent?: boolean;
    },
  ): string;
  /** Returns the event in a row that has the subquery's columns, or undefined if an outer join found none. */
  eventOf(row: object): StoredEvent | undefined;
}

/** A transaction, or anything else that runs statements in the same way. */
type Queryable<Tx> = Pick<Tx, Extract<keyof Tx, "query">>;

/** What a transaction can send together with other statements. */
type StatementOf<Tx> = Tx extends { pipeline(statements: readonly (infer Statement)[]): unknown }
  ? Statement
  : never;

/** Events from one partition, in offset order. */
export interface EventBatch {
  readonly events: readonly StoredEvent[];
  /** When reading of their log began, as the checkpoint has it. */
  readonly logSince: string;
  /**
   * Every offset that the batch accounts for, with or without an event. With it, a store that has lost a committed event
   * stores it again as a redelivery.
   */
  readonly range?: Omit<LogPosition, "offset"> & OffsetRange;
}

/** The outcome of a batch. Each event is in exactly one of the lists, in the order given. */
export interface Written {
  readonly written: readonly StoredEvent[];
  readonly repeated: readonly Duplicate[];
  /**
   * Stored events of which the batch has duplicates, but whose own batch has not committed and may never do so. The
   * caller creates their deliveries. Only a store outside the transaction's database has any.
   */
  readonly adopted?: readonly StoredEvent[];
}

/** An event that was already stored. */
export interface Duplicate {
  /** If it has no time, it has the accept time of the stored event, so that `occurredAt` names that one. */
  readonly event: StoredEvent;
  /** The stored event came from this same record on the same log, so this is a redelivery. */
  readonly isSamePosition: boolean;
  /** It is a conflict, as `isConflict` decides. Always false for a redelivery. */
  readonly differs: boolean;
  /** The stored event, if this one has its idempotency key and another id or time. */
  readonly first?: FullKey;
}

/** Identifies one stored event. */
export interface FullKey {
  readonly occurredAt: bigint;
  readonly source: string;
  readonly eventId: string;
}

/** The key under which an event is stored. */
export function fullKeyOf(stored: StoredEvent | EventSummary): FullKey {
  return { occurredAt: occurredAt(stored), source: stored.event.source, eventId: stored.event.id };
}

/** An event to erase, with the time to record for that. */
export type ErasedKey = FullKey & Required<Pick<StoredEvent, "eraseTime">>;

/** The input of {@link EventWriter.listKeys}. Both ends are exclusive. */
export interface KeyRange {
  readonly after: FullKey;
  readonly before: bigint | undefined;
}

/** An event's key, with what is needed to plan its delivery. */
export interface ListedKey extends FullKey {
  readonly storedAt: bigint;
  /** The payload size in bytes. */
  readonly dataSize: number;
}
