import { describeErrorForLog, hasSqlState } from "../deliveries/describe-error.ts";
import { isDeliveryOutcome, MarkedWithoutWork, ReleaseDelivery } from "../deliveries/errors.ts";
import { log, warnOnce } from "../logger.ts";
import { queryText, type Statement } from "../outbox-transaction.ts";
import type { OutboxOptions } from "../outbox/checker.ts";
import { createOutbox } from "../outbox/create-outbox.ts";
import { createTimers, pause, type Timer, within } from "../timers.ts";
import { connectionLimitOf, type Holder } from "./connection-limit.ts";
import type { Connection, Driver } from "./driver.ts";
import { createGuard } from "./guard.ts";
import { CLOSE_WAIT_MS, skipIdleTimeouts } from "./idle-timeouts.ts";
import { type Inbox, type InboxCall, InboxError, type OpenTransaction } from "./inbox.ts";
import {
  AWAITED_BUILDER,
  CAUGHT_ERROR,
  CONNECTION_LOST,
  describeLateQuery,
  explainFailedBegin,
  explainFailedRecord,
  FAILED_AFTER_COMMIT,
  NAME_THE_POOL,
  NO_SPARE_CONNECTION,
  OWN_COMMIT,
  OWN_ROLLBACK,
  RAISE_THE_LIMIT,
  SERVER_CHANGED,
  UNUSED_BUILDER,
} from "./messages.ts";
import {
  type Begun,
  beginStatement,
  cancelStatement,
  END_READ_ONLY_SESSION,
  type Inquiry,
  inquiryStatement,
  READ_ONLY,
  statusStatement,
  TRANSACTION_ID,
} from "./statements.ts";

const CONNECTION_WAIT_MS = 10_000;
/** The longest wait for the inbox's statements before the handler, and again for its statements after the handler. */
const REPLY_WAIT_MS = 20_000;
/** A rollback waits behind the handler's statements. After this long, those are cancelled. */
const ROLLBACK_WAIT_MS = 1_000;
/** The database's timeouts are this much longer than `maxLeaseMs`, so that a process that still runs reports the real cause. */
const TIMEOUT_MARGIN_MS = 5_000;

type Work = (transaction: OpenTransaction<unknown>) => Promise<void>;

/** What one transaction has reached. */
interface Progress {
  begun?: Begun;
  /** What the transaction's status was after the handler. It is "unknown" from the handler's start until that has been read. */
  status?: string;
  /** Whether PostgreSQL has answered that the transaction has had an SQL error. */
  hasSqlError?: boolean;
  /** Whether only the commit is left. */
  isComplete?: boolean;
  isHandling?: boolean;
  /** Whether the library's callback has yet to settle. It stays true if the library has given up the transaction. */
  isInCallback?: boolean;
  /** Whether the library has ended the transaction. postgres.js does so during the handler, if the connection closes. */
  isClosed?: boolean;
  /** Replaces the time limit. Without an argument, there is none. */
  readonly limitWait: (wait?: keyof typeof WAITS) => void;
  /** The first reason to roll back. */
  failure?: { readonly error: unknown };
  /** Makes the transaction roll back. */
  readonly fail: (error: unknown) => void;
  /** Resolves once `fail` has been called. */
  readonly failed: Promise<void>;
}

/** Returns the method `run` of an inbox. */
export function createTransactionRunner(
  driver: Driver,
  name: string,
  limits: OutboxOptions["limits"],
): Inbox["run"] {
  const connectionLimit = connectionLimitOf(driver);
  const evictionMessage = `${NO_SPARE_CONNECTION} ${driver.extraConnection ? RAISE_THE_LIMIT : NAME_THE_POOL}`;
  let isTrusted = driver.noTransactionError === undefined;
  /** The open transactions, by which a function that shares one connection is found out. */
  const open = new Set<string>();
  const keyOf = ({ server, transactionId }: Begun): string => `${server}/${transactionId}`;

  async function begin({ own }: Connection, { events, maxLeaseMs }: InboxCall): Promise<Begun> {
    const query = (statement: Statement): Promise<string> => queryText(own, statement, "The inbox");
    // Without a transaction, a mark would commit on its own, and the retry of a failed handler would skip its work.
    isTrusted ||= (await query(TRANSACTION_ID)) === (await query(TRANSACTION_ID));
    if (!isTrusted) throw new TypeError(driver.noTransactionError);
    const begun = JSON.parse(
      await query(beginStatement(name, events, maxLeaseMs + TIMEOUT_MARGIN_MS)),
    ) as Begun;
    if (open.has(keyOf(begun)))
      throw new TypeError(
        "The function that was passed to createInbox gives several handlers one connection. Use a pool.",
      );
    return begun;
  }

  /** Everything between BEGIN and COMMIT. It rejects as soon as `progress` has a failure, even if the handler goes on. */
  async function inTransaction(
    connection: Connection,
    call: InboxCall,
    work: Work,
    progress: Progress,
  ): Promise<void> {
    const throwIfFailed = (): void => {
      if (progress.failure) throw progress.failure.error;
    };
    throwIfFailed();
    progress.limitWait("begin");
    const { positions, transactionId } = (progress.begun = await begin(connection, call));
    open.add(keyOf(progress.begun));
    if (positions.length === 0) return;

    const records: Promise<string>[] = [];
    let hasEnded = false;
    function check(): void {
      if (!hasEnded && !progress.failure) return;
      const error = new InboxError(
        "TRANSACTION_ENDED",
        "The handler used tx or record after its call had ended. Await every query and every record before you return.",
      );
      // Some of its work is missing, and it may not be too late to roll the rest back.
      if (progress.isComplete && !progress.failure)
        log(call.options, "error", `${describeLateQuery(call.events)} ${describeErrorForLog(error)}`);
      else progress.fail(error);
      throw error;
    }
    const record: OpenTransaction<unknown>["record"] = (event) => {
      const { schemas, strict, registry, logger } = call.options;
      const recording = (async () => {
        check();
        return await createOutbox({ schemas, strict, registry, logger, limits })
          .record(connection.own, event)
          .catch(explainFailedRecord);
      })();
      // Its error fails the call or is logged, so it need not end the process if the handler has not awaited it.
      recording.catch(() => {});
      records.push(recording);
      return recording;
    };
    const guard = createGuard(check);
    async function handle(): Promise<void> {
      const tx = await connection.forHandler(guard);
      throwIfFailed();
      progress.status = "unknown";
      await work({ positions, tx, record });
      await Promise.all(records);
      const unused = guard.unusedWrites();
      if (unused.includes("awaited")) throw new TypeError(AWAITED_BUILDER);
      // This is no error, because a handler may build a query and then decide not to run it.
      if (unused.length > 0)
        warnOnce(call.options, `a handler with the inbox ${JSON.stringify(name)} ${UNUSED_BUILDER}`);
    }

    // A query on a closed connection does not say why it was closed.
    const explain = (error: unknown): unknown => {
      const cause = connection.closeReason?.();
      return cause && !isDeliveryOutcome(error)
        ? new InboxError("CONNECTION_LOST", CONNECTION_LOST, { cause })
        : error;
    };

    progress.limitWait();
    progress.isHandling = true;
    await Promise.race([handle().catch((error: unknown) => progress.fail(explain(error))), progress.failed]);
    hasEnded = true;
    progress.isHandling = false;
    if (progress.failure) await stallIfClosed(progress);
    progress.limitWait("commit");
    await guard.endSavepoints();
    try {
      progress.status = await queryText(connection.own, statusStatement(transactionId), "The inbox");
    } catch (cause) {
      // After an SQL error, even one that the handler has caught, COMMIT would roll back and report success.
      progress.hasSqlError = hasSqlState(cause, "25P02");
      progress.fail(
        progress.hasSqlError
          ? new InboxError("NOT_COMMITTED", CAUGHT_ERROR, { cause })
          : new InboxError("CONNECTION_LOST", CONNECTION_LOST, {
              cause: connection.closeReason?.() ?? cause,
            }),
      );
    }
    if (progress.status === "committed") warnOnce(call.options, OWN_COMMIT);
    else if (progress.status !== "open") progress.fail(new InboxError("NOT_COMMITTED", OWN_ROLLBACK));
    throwIfFailed();
  }

  /** Whether the database has the marks that a transaction made. Undefined if it does not answer. */
  async function hasMarks(call: InboxCall, { positions }: Begun): Promise<boolean | undefined> {
    let missing: readonly number[] | undefined;
    // The application's role cannot read the marks, so this tries to make them again.
    async function markAndRollBack(connection: Connection): Promise<void> {
      missing = (await begin(connection, call)).positions;
      throw new Error("The inbox rolls back a transaction that only looked for its rows.");
    }
    const closing = new AbortController();
    const marking = driver.transact(markAndRollBack, { timeoutMs: REPLY_WAIT_MS, closing: closing.signal });
    await within(CONNECTION_WAIT_MS, marking).catch(() => {});
    closing.abort();
    return missing?.every((position) => !positions.includes(position));
  }

  /** The error with which a failed call ends. If the transaction's own connection could not say what happened, another one is asked. */
  async function explainFailure(call: InboxCall, progress: Progress): Promise<unknown> {
    const { begun, status, isComplete } = progress;
    const { error } = progress.failure!;
    const hadCommitted = (): Error => new MarkedWithoutWork(FAILED_AFTER_COMMIT, { cause: error });
    if (status === "committed") return isComplete ? error : hadCommitted();
    if (status !== "unknown" && !isComplete) return error;
    // If postgres.js 3 gets a query for a connection that is closing, later queries on that connection fail or hang.
    if (progress.isClosed) await pause(CLOSE_WAIT_MS);
    const answer = await within(CONNECTION_WAIT_MS, driver.runElsewhere(inquiryStatement(begun!))).catch(
      () => {},
    );
    const inquiry = answer ? (JSON.parse(answer) as Inquiry) : undefined;
    const isSameServer = inquiry?.server === begun!.server;
    // After a switch or a crash, the id may belong to another transaction, so the marks decide.
    if (!isComplete && inquiry?.hasCommitted && ((await hasMarks(call, begun!)) ?? isSameServer))
      return hadCommitted();
    // A session that ends on a healthy server may be the handler's fault, and must not be retried without limit.
    const isServerAtFault = inquiry ? inquiry.isReadOnly || !isSameServer : !call.signal.aborted;
    return isServerAtFault && !progress.hasSqlError && !isDeliveryOutcome(error)
      ? new InboxError("DATABASE_ERROR", SERVER_CHANGED, { cause: error })
      : error;
  }

  return async (call, work) => {
    for (const warning of driver.warnings ?? []) warnOnce(call.options, warning);
    const [timers, closing] = [createTimers(), new AbortController()];
    let onFailed: () => void;
    let waitLimit: Timer | undefined;
    const progress: Progress = {
      failed: new Promise((resolve) => (onFailed = resolve)),
      fail(error) {
        progress.failure ??= { error };
        if (progress.isHandling) call.onRollback?.(error);
        onFailed();
      },
      limitWait(wait) {
        timers.clear(waitLimit);
        if (wait === undefined || progress.failure) return;
        const [ms, reason, message] = WAITS[wait];
        waitLimit = timers.set(ms, () => progress.fail(new InboxError(reason, message)));
      },
    };
    const holder: Holder = {
      consumer: call.consumer,
      isHandling: () => progress.isHandling === true,
      evict: () =>
        progress.fail(
          progress.isHandling ? new InboxError("CONNECTION_TIMEOUT", evictionMessage) : new ReleaseDelivery(),
        ),
    };
    const onAbort = (): void => progress.fail(call.signal.reason);
    call.signal.addEventListener("abort", onAbort);

    async function transact(): Promise<"committed" | "failed"> {
      const run = async (connection: Connection): Promise<void> => {
        progress.isInCallback = true;
        connectionLimit.noteConnected(holder);
        // A library may try again after a failed commit.
        progress.isComplete = false;
        try {
          await inTransaction(connection, call, work, progress);
          progress.isComplete = true;
        } finally {
          if (progress.begun) open.delete(keyOf(progress.begun));
          await stallIfClosed(progress);
          progress.isInCallback = false;
        }
      };
      try {
        await Promise.race([connectionLimit.acquire(holder, call.concurrency ?? 1), progress.failed]);
        if (progress.failure) return "failed";
        call.onPermit?.();
        progress.limitWait("connection");
        const timeoutMs = call.maxLeaseMs + TIMEOUT_MARGIN_MS + CONNECTION_WAIT_MS;
        const transactionLimits = { timeoutMs, closing: closing.signal };
        const isWanted = (): boolean => !progress.failure;
        await skipIdleTimeouts(driver, run, transactionLimits, isWanted).catch((error: unknown) => {
          progress.isClosed = true;
          throw error;
        });
        if (progress.isComplete) return "committed";
        throw new TypeError(
          "The function that was passed to createInbox must wait for run, and pass on its error.",
        );
      } catch (error) {
        progress.fail(progress.begun ? error : explainFailedBegin(error));
        return "failed";
      }
    }

    const isStuck = progress.failed.then(
      () => new Promise<"stuck">((resolve) => timers.set(ROLLBACK_WAIT_MS, () => resolve("stuck"))),
    );
    const ended = transact();
    const outcome = await Promise.race([ended, isStuck]);
    call.signal.removeEventListener("abort", onAbort);
    timers.clearAll();
    if (progress.begun) open.delete(keyOf(progress.begun));
    if (outcome === "stuck") closing.abort();
    // A commit is left alone: whatever holds it up would also hold up the connection that cancels it.
    if (outcome === "stuck" && progress.begun && !progress.isComplete) {
      // PostgreSQL does not notice a closed connection during a statement. If this fails too, the statement's timeout is left.
      const cancelled = driver.runElsewhere(cancelStatement(progress.begun));
      // The application may close its pool next, which can hang while a connection is in use.
      await within(ROLLBACK_WAIT_MS, Promise.allSettled([cancelled, ended]));
    }
    await connectionLimit.release(holder);
    if (outcome === "committed") return;
    if (!progress.begun && hasSqlState(progress.failure!.error, READ_ONLY))
      await within(ROLLBACK_WAIT_MS, driver.runElsewhere(END_READ_ONLY_SESSION)).catch(() => {});
    throw await explainFailure(call, progress);
  };
}

/**
 * Never resolves if the library has given up the transaction. When its callback settles, postgres.js 3 sends ROLLBACK even so,
 * which ends the process on a closed socket, and another handler's transaction after a reconnect.
 */
async function stallIfClosed(progress: Progress): Promise<void> {
  // A running statement fails before the library reports the closed connection.
  if (!progress.isComplete) await pause(0);
  if (progress.isClosed) await new Promise(() => {});
}

const NO_CONNECTION = `The inbox got no database connection within ${CONNECTION_WAIT_MS / 1_000} s. If the application is using all connections, enlarge the pool or lower the concurrency. Otherwise, check the database.`;
const NO_REPLY = `The database did not answer within ${REPLY_WAIT_MS / 1_000} s`;
const WAITS = {
  connection: [CONNECTION_WAIT_MS, "CONNECTION_TIMEOUT", NO_CONNECTION],
  begin: [
    REPLY_WAIT_MS,
    "DATABASE_ERROR",
    `${NO_REPLY}, so the handler was not called. Check the database and the network.`,
  ],
  commit: [
    REPLY_WAIT_MS,
    "CONNECTION_LOST",
    `${NO_REPLY} when the inbox tried to commit. If the work was committed, the retry will skip it. Check the database and the network.`,
  ],
} as const;
