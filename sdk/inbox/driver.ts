import type { Statement, Transaction } from "../outbox-transaction.ts";
import type { GuardRules } from "./guard-rules.ts";
import type { Guard } from "./guard.ts";

// What the inbox needs from a database library. Each file in adapters/ provides it for one library.

/** The callback of a library's transaction. */
export type Run<Tx> = (tx: Tx) => Promise<void>;

/** Runs transactions with one database library. */
export interface Driver {
  /** Identifies the pool. Inboxes with the same object share a connection limit. */
  readonly pool: object;
  /** Undefined if the library does not reveal it. */
  readonly poolSize?: number | undefined;
  /** Whether it is a pg pool that waits for ever for a new connection. */
  readonly lacksConnectionTimeout?: boolean | undefined;
  /** How many callers hold or await a connection, if the pool reveals that. */
  countUsers?(): number;
  /** Set if the application's code may keep statements out of the transaction. It is the error for that case. */
  readonly noTransactionError?: string;
  /** Set if the pool can exceed its size. */
  readonly extraConnection?: ExtraConnection;
  /**
   * Commits if `work` resolves, and otherwise rolls back. `mark` is the statement that `work` will run first, which a driver may
   * send together with BEGIN.
   */
  readonly transact: (
    work: (connection: Connection) => Promise<void>,
    limits: TransactionLimits,
    mark?: Statement,
  ) => Promise<unknown>;
  /** Runs a statement on another connection, and returns its value. It may never settle, so limit the wait. */
  runElsewhere(statement: Statement): Promise<string>;
}

/** One connection beyond a pool's size. */
export interface ExtraConnection {
  /** Adds it to the pool, unless the pool has it. Resolves with false if the database refuses it, or does not answer in time. */
  open(waitMs: number): Promise<boolean>;
  /** Shrinks the pool to its size again, once the callers that are waiting have had their turn. */
  close(): void;
}

export interface TransactionLimits {
  /** The inbox keeps this limit itself. A library's own must not be shorter. */
  readonly timeoutMs: number;
  /** Aborts when the inbox no longer waits for the transaction. A driver that can close its connection then does so. */
  readonly closing: AbortSignal;
}

/** An open transaction. */
export interface Connection {
  /** For the inbox's own statements. */
  readonly own: Transaction;
  readonly rules: GuardRules;
  /** Set if the driver runs the `mark` of `transact` itself. It returns that statement's value. */
  readonly mark?: (() => Promise<string>) | undefined;
  /** Set if the connection itself reports whether the transaction has rolled back. */
  readonly hasRolledBack?: (() => boolean) | undefined;
  /** Rejects if the library cannot keep the inbox's guarantees. An inbox calls it until it has resolved once. */
  verify?(): Promise<void>;
  /** Calls `handle` with the handler's `tx`, all of whose queries pass the guard. */
  callHandler(guard: Guard, handle: Run<unknown>): Promise<void>;
  /** The error with which the connection was closed, if the library reveals it. */
  closeReason?(): Error | undefined;
  /** After a failure, wait for this before another query. It never resolves if the library has given up the connection. */
  stallIfClosed?(): Promise<void>;
}

/** Returns the connection of a library's transaction, which the handler gets through a proxy. */
export function guardedConnection(tx: object, rules: GuardRules): Connection {
  return { own: tx as Transaction, rules, callHandler: (guard, handle) => handle(guard.protect(tx)) };
}
