import { createTimers, type Timer, type Timers } from "../timers.ts";
import { InboxError } from "./inbox.ts";
import type { Begun } from "./statements.ts";

// The phases of one transaction of the inbox:
//
//                                    ┌──── only duplicates ─────────────────┐
//                                    │                                      ▼
//   waiting ──▶ connecting ──▶ marking ──▶ handling ──▶ checking ──▶ committing
//                                    ▲                                      │
//                                    └──── a transaction function retries ──┘
//
//   waiting      for a permit of the connection limit
//   connecting   The library takes a connection from its pool, and sends BEGIN. An adapter may send the next statement with it.
//   marking      One statement sets the timeouts and inserts the inbox rows.
//   handling     Only in this phase may the handler use `tx` and `record`.
//   checking     One statement asks whether the transaction is still open.
//   committing   The library sends COMMIT.
//
// `fail` can come in any phase, and the transaction then rolls back instead of entering the next one. Only "handling" still
// leads to "checking", which finds out whether the handler has committed by itself. In "committing", the outcome is unknown.

export type Phase = "waiting" | "connecting" | "marking" | "handling" | "checking" | "committing";

/** The longest wait for a connection. */
export const CONNECTION_WAIT_MS = 10_000;
/** The longest wait for the inbox's statements before the handler, and again for its statements after the handler. */
export const REPLY_WAIT_MS = 20_000;

const NO_CONNECTION = `The inbox got no database connection within ${CONNECTION_WAIT_MS / 1_000} s. If the application is using all connections, enlarge the pool or lower the concurrency. Otherwise, check the database.`;
const NO_REPLY = `The database did not answer within ${REPLY_WAIT_MS / 1_000} s`;
/** The consumer limits "waiting" and "handling". "committing" gets what is left of the limit before it. */
const TIME_LIMITS: Partial<Record<Phase, readonly [number, InboxError["reason"], string]>> = {
  connecting: [CONNECTION_WAIT_MS, "CONNECTION_TIMEOUT", NO_CONNECTION],
  marking: [
    REPLY_WAIT_MS,
    "DATABASE_ERROR",
    `${NO_REPLY}, so the handler was not called. Check the database and the network.`,
  ],
  checking: [
    REPLY_WAIT_MS,
    "CONNECTION_LOST",
    `${NO_REPLY} when the inbox tried to commit. If the work was committed, the retry will skip it. Check the database and the network.`,
  ],
};

/** What one transaction has reached. */
export class Progress {
  /** The result of "marking". */
  begun: Begun | undefined;
  /**
   * The result of "checking": "open", "committed", "aborted", or "error" if a statement has failed. It is "unknown" from the
   * handler's start until PostgreSQL has answered.
   */
  status: string | undefined;
  /** Cleared when the transaction has ended. */
  readonly timers: Timers = createTimers();
  /** Resolves once `fail` has been called. */
  readonly failed: Promise<void>;
  readonly #onRollback: ((error: unknown) => void) | undefined;
  #phase: Phase = "waiting";
  #failure: { readonly error: unknown } | undefined;
  #onFailed!: () => void;
  #timeLimit: Timer | undefined;

  /** `onRollback` is called for a failure while the handler runs. */
  constructor(onRollback: ((error: unknown) => void) | undefined) {
    this.#onRollback = onRollback;
    this.failed = new Promise((resolve) => (this.#onFailed = resolve));
  }

  get phase(): Phase {
    return this.#phase;
  }

  /** The first reason to roll back. */
  get failure(): { readonly error: unknown } | undefined {
    return this.#failure;
  }

  /** Begins a phase, and starts its time limit. */
  enter(phase: Phase): void {
    this.#phase = phase;
    if (phase !== "committing") this.timers.clear(this.#timeLimit);
    const limit = TIME_LIMITS[phase];
    if (limit && !this.#failure)
      this.#timeLimit = this.timers.set(limit[0], () => this.fail(new InboxError(limit[1], limit[2])));
  }

  /** Makes the transaction roll back. */
  fail(error: unknown): void {
    this.#failure ??= { error };
    if (this.#phase === "handling") this.#onRollback?.(error);
    this.#onFailed();
  }

  throwIfFailed(): void {
    if (this.#failure) throw this.#failure.error;
  }
}
