import type { Statement, Transaction } from "../outbox-transaction.ts";

/** Runs transactions with one database library. */
export interface Driver {
  /** False for a function of the application, which may not begin a transaction at all. */
  readonly isTrusted: boolean;
  /** Commits if `work` resolves, and otherwise rolls back. */
  transact(work: (connection: Connection) => Promise<void>, limits: TransactionLimits): Promise<unknown>;
  /** Runs a statement on another connection, and returns its value. */
  runElsewhere(statement: Statement): Promise<string>;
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
  /** Returns the handler's `tx`, which calls `check` before each use. */
  forHandler(check: () => void): unknown;
}

/**
 * Returns a stand-in for an object or a function that calls `check` before each call of it or of its methods. A library gives a
 * connection that was rolled back to the next handler, and an abandoned one must not write to that one's transaction.
 */
export function guard<T extends object>(target: T, check: () => void, self?: object): T {
  return new Proxy(target, {
    // The real object is `this`, because a proxy has no private fields.
    apply: (_, thisArg, args) => (check(), Reflect.apply(target as () => unknown, self ?? thisArg, args)),
    get(_, key) {
      const value: unknown = Reflect.get(target, key);
      return typeof value === "function" && key !== "constructor" && !self
        ? guard(value, check, target)
        : value;
    },
  });
}
