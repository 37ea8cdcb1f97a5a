import { hasSqlState } from "../deliveries/describe-error.ts";
import { ReleaseDelivery } from "../deliveries/errors.ts";
import { warnOnce } from "../logger.ts";
import { queryText, type Statement } from "../outbox-transaction.ts";
import type { OutboxOptions } from "../outbox/checker.ts";
import { within } from "../waits.ts";
import { connectionLimitOf } from "./connection-limit.ts";
import type { Holder } from "./deadlock-breaker.ts";
import type { Connection, Driver } from "./driver.ts";
import { explainFailure } from "./explain-failure.ts";
import { type Attempt, handleAndCheck } from "./handling.ts";
import { skipIdleTimeouts } from "./idle-timeouts.ts";
import { type Inbox, type InboxCall, InboxError } from "./inbox.ts";
import {
  explainFailedBegin,
  NAME_THE_POOL,
  NO_CONNECTION_TIMEOUT,
  NO_SPARE_CONNECTION,
  RAISE_THE_LIMIT,
} from "./messages.ts";
import { CONNECTION_WAIT_MS, Progress } from "./progress.ts";
import {
  type Begun,
  beginStatement,
  cancelStatement,
  END_READ_ONLY_SESSION,
  READ_ONLY,
  TRANSACTION_ID,
} from "./statements.ts";

// Takes a transaction through its phases, which progress.ts draws.

/** A rollback waits behind the handler's statements. After this long, those are cancelled. */
const ROLLBACK_WAIT_MS = 1_000;
/** The database's timeouts are this much longer than `maxLeaseMs`, so that a process that still runs reports the real cause. */
const TIMEOUT_MARGIN_MS = 5_000;

/** Returns the method `run` of an inbox. */
export function createTransactionRunner(
  driver: Driver,
  inboxName: string,
  replaces: readonly string[],
  limits: OutboxOptions["limits"],
): Inbox["run"] {
  const { permits, breaker, noteConcurrency } = connectionLimitOf(driver);
  let isVerified = false;
  /** The open transactions, by which a function that shares one connection is found out. */
  const open = new Set<string>();
  const keyOf = ({ server, transactionId }: Begun): string => `${server}/${transactionId}`;

  const markOf = ({ events, subscription, maxLeaseMs }: InboxCall): Statement =>
    beginStatement(
      inboxName,
      subscription ? [subscription, ...replaces] : [],
      events,
      maxLeaseMs + TIMEOUT_MARGIN_MS,
    );

  async function mark(connection: Connection, call: InboxCall): Promise<Begun> {
    const query = (statement: Statement): Promise<string> =>
      queryText(connection.own, statement, "The inbox");
    if (!isVerified) {
      await connection.verify?.();
      // Without a transaction, a mark would commit on its own, and the retry of a failed handler would skip its work.
      if (driver.noTransactionError && (await query(TRANSACTION_ID)) !== (await query(TRANSACTION_ID)))
        throw new TypeError(driver.noTransactionError);
      isVerified = true;
    }
    const begun = JSON.parse(await (connection.mark?.() ?? query(markOf(call)))) as Begun;
    if (open.has(keyOf(begun)))
      throw new TypeError(
        "The function that was passed to createInbox gives several handlers one connection. Use a pool.",
      );
    return begun;
  }

  /** Everything between BEGIN and COMMIT. */
  async function inTransaction(connection: Connection, attempt: Attempt, holder: Holder): Promise<void> {
    const { call, progress } = attempt;
    progress.enter("marking");
    breaker.noteConnected(holder);
    progress.throwIfFailed();
    const begun = (progress.begun = await mark(connection, call));
    open.add(keyOf(begun));
    try {
      if (begun.positions.length > 0) await handleAndCheck(connection, attempt);
    } finally {
      open.delete(keyOf(begun));
    }
    progress.enter("committing");
  }

  /** Resolves once the library has ended the transaction, which may be never. */
  async function transact(
    attempt: Attempt,
    holder: Holder,
    closing: AbortSignal,
  ): Promise<"committed" | "failed"> {
    const { call, progress } = attempt;
    try {
      await Promise.race([permits.acquire(holder), progress.failed]);
      if (progress.failure) return "failed";
      call.onPermit?.();
      progress.enter("connecting");
      const timeoutMs = call.maxLeaseMs + TIMEOUT_MARGIN_MS + CONNECTION_WAIT_MS;
      await skipIdleTimeouts(
        (work) => driver.transact(work, { timeoutMs, closing }, markOf(call)),
        (connection) => inTransaction(connection, attempt, holder),
        () => !progress.failure,
      );
      if (progress.phase === "committing") return "committed";
      throw new TypeError(
        "The function that was passed to createInbox must wait for run, and pass on its error.",
      );
    } catch (error) {
      progress.fail(progress.begun ? error : explainFailedBegin(error));
      return "failed";
    }
  }

  /** Runs a transaction until it has ended, or until its rollback has taken too long. Resolves with whether it has committed. */
  async function transactOrAbandon(attempt: Attempt, holder: Holder): Promise<boolean> {
    const { call, progress } = attempt;
    const closing = new AbortController();
    const onAbort = (): void => progress.fail(call.signal.reason);
    call.signal.addEventListener("abort", onAbort);
    const isStuck = progress.failed.then(
      () => new Promise<"stuck">((resolve) => progress.timers.set(ROLLBACK_WAIT_MS, () => resolve("stuck"))),
    );
    const ended = transact(attempt, holder, closing.signal);
    const outcome = await Promise.race([ended, isStuck]);
    call.signal.removeEventListener("abort", onAbort);
    progress.timers.clearAll();
    if (progress.begun) open.delete(keyOf(progress.begun));
    if (outcome !== "stuck") return outcome === "committed";

    closing.abort();
    // A commit is left alone: whatever holds it up would also hold up the connection that cancels it.
    if (progress.begun && progress.phase !== "committing") {
      // PostgreSQL does not notice a closed connection during a statement. If this fails too, the statement's timeout is left.
      const cancelled = driver.runElsewhere(cancelStatement(progress.begun));
      // The application may close its pool next, which can hang while a connection is in use.
      await within(ROLLBACK_WAIT_MS, Promise.allSettled([cancelled, ended]));
    }
    return false;
  }

  function holderOf({ call, progress }: Attempt): Holder {
    const isHandling = (): boolean => progress.phase === "handling";
    const message = `${NO_SPARE_CONNECTION} ${driver.extraConnection ? RAISE_THE_LIMIT : NAME_THE_POOL}`;
    return {
      consumer: call.consumer,
      isHandling,
      evict: () =>
        progress.fail(isHandling() ? new InboxError("CONNECTION_TIMEOUT", message) : new ReleaseDelivery()),
    };
  }

  return async (call, work) => {
    if (driver.lacksConnectionTimeout) warnOnce(call.options, NO_CONNECTION_TIMEOUT);
    noteConcurrency(call.concurrency ?? 1);
    const progress = new Progress(call.onRollback);
    const attempt: Attempt = { limits, call, work, progress };
    const holder = holderOf(attempt);
    const hasCommitted = await transactOrAbandon(attempt, holder);
    permits.release(holder);
    await breaker.noteEnded(holder);
    if (hasCommitted) return;
    if (!progress.begun && hasSqlState(progress.failure!.error, READ_ONLY))
      await within(ROLLBACK_WAIT_MS, driver.runElsewhere(END_READ_ONLY_SESSION)).catch(() => {});
    throw await explainFailure(driver, attempt, (connection) => mark(connection, call));
  };
}
