import { type StoredLog } from "./log.ts";
import { type EventLookup } from "./lookup.ts";
import { type EventSearch } from "./search.ts";
import { type EventWriter } from "./writer.ts";

// The event store keeps events and nothing else. Checkpoints, duplicates, dead letters, skips and deliveries are in
// PostgreSQL whichever store is used. test/event-store/ states what every implementation must do.
//
// Times are microseconds since 1970 unless noted. An event's time is its `occurredAt`.

declare global {
  /** Core only passes signals on. This merges with the platform's type wherever there is one. */
  interface AbortSignal {}
}

/**
 * The reads that serve requests. They see every event below a committed checkpoint, or lag as a read replica does.
 *
 * A read that is aborted stops, and rejects with the signal's reason. One that fails through no fault of the caller
 * rejects with {@link StoreTimeoutError} or {@link StoreUnavailableError}.
 */
export interface EventReader extends EventSearch, EventLookup, StoredLog {}

/** Where events are kept. `Tx` is a transaction in the database that has the checkpoints and deliveries. */
export interface EventStore<Tx> extends EventReader, EventWriter<Tx> {}

/** A read took too long. The message is a sentence for the client. */
export class StoreTimeoutError extends Error {}

/** The store cannot be read at the moment. A retry may succeed. */
export class StoreUnavailableError extends Error {
  override readonly name = "StoreUnavailableError";
  /** What is unavailable, if it is not the database. */
  readonly service: string | undefined;
  /** What to tell a client, if waiting will not help. Tenants see it too, so it names nothing in the store. */
  readonly clientMessage: string | undefined;
}
