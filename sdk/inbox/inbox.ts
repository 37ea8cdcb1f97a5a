import { brand } from "../brand.ts";
import type { NewEvent } from "../cloudevents/plain-event.ts";
import type { ReceivedEvent } from "../cloudevents/received-event.ts";
import type { LoggerOptions } from "../logger.ts";
import type { SchemaOptions } from "../schemas/schema.ts";

/** The option `inbox` of `consume` and `consumeBatch`, which `createInbox` makes. `Tx` is the type of a handler's `tx`. */
export interface Inbox<Tx = unknown> {
  /** The inbox name, which is stored in each inbox row. */
  readonly name: string;
  /**
   * Only the SDK calls this method. It marks the events as handled in a transaction, runs `work` unless every event is
   * a duplicate, and resolves after the transaction has committed.
   */
  run(call: InboxCall, work: (transaction: OpenTransaction<Tx>) => Promise<void>): Promise<void>;
  /** Only the SDK calls this method. It keeps a share of the pool for a consumer, until the returned function is called. */
  join?(consumer: object): () => void;
}

/** One call of a handler, as the inbox sees it. */
export interface InboxCall {
  readonly events: readonly ReceivedEvent[];
  /** The id of the events' subscription. */
  readonly subscription?: string | undefined;
  /** The client's options. */
  readonly options: SchemaOptions & LoggerOptions;
  /** When it aborts, the inbox stops waiting for the handler, and rolls back. */
  readonly signal: AbortSignal;
  /** The longest that the handler may run. */
  readonly maxLeaseMs: number;
  /** How many handlers the consumer runs at once. */
  readonly concurrency?: number | undefined;
  /** Identifies the consumer, as in `join`. */
  readonly consumer?: object | undefined;
  /** Called once the call has its permit from the connection limit. Only `signal` ends the wait for that. */
  readonly onPermit?: () => void;
  /** Called if the inbox decides to roll back before `work` has settled. */
  readonly onRollback?: (reason: unknown) => void;
}

/** A transaction in which events are marked. */
export interface OpenTransaction<Tx> {
  /** The positions of the events that are new. */
  readonly positions: readonly number[];
  readonly tx: Tx;
  readonly record: (event: NewEvent) => Promise<string>;
}

/** An error of the inbox itself, and not of a handler. */
export class InboxError extends Error {
  static {
    brand(this, "InboxError");
  }

  override readonly name = "InboxError";
  /** After CONNECTION_TIMEOUT, EVENT_LOCKED or DATABASE_ERROR, the event is redelivered without using an attempt. */
  readonly reason:
    | "CONNECTION_TIMEOUT"
    | "EVENT_LOCKED"
    | "DATABASE_ERROR"
    | "CONNECTION_LOST"
    | "NAME_IN_USE"
    | "NOT_COMMITTED"
    | "TRANSACTION_ENDED";

  constructor(reason: InboxError["reason"], message: string, options?: ErrorOptions) {
    super(message, options);
    this.reason = reason;
  }
}
