import { describeErrorForLog, hasSqlState } from "../deliveries/describe-error.ts";
import { MarkedWithoutWork } from "../deliveries/errors.ts";
import { log, warnOnce } from "../logger.ts";
import { queryText, type Statement } from "../outbox-transaction.ts";
import type { OutboxOptions } from "../outbox/checker.ts";
import { createOutbox } from "../outbox/create-outbox.ts";
import { createTimers, pause } from "../timers.ts";
import type { Connection, Driver } from "./driver.ts";
import { type Inbox, type InboxCall, InboxError, type OpenTransaction } from "./inbox.ts";
import {
  type Begun,
  beginStatement,
  cancelStatement,
  MARK_WAIT_MS,
  statusStatement,
  TRANSACTION_ID,
} from "./statements.ts";

const CONNECTION_WAIT_MS = 10_000;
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
  /** Whether only the commit is left. */
  isComplete?: boolean;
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
  let isTrusted = driver.isTrusted;
  /** The open transactions, by which a function that shares one connection is found out. */
  const open = new Set<string>();

  async function begin({ own }: Connection, { events, maxLeaseMs }: InboxCall): Promise<Begun> {
    const query = (statement: Statement): Promise<string> => queryText(own, statement, "The inbox");
    // Without a transaction, a mark would commit on its own, and the retry of a failed handler would skip its work.
    isTrusted ||= (await query(TRANSACTION_ID)) === (await query(TRANSACTION_ID));
    if (!isTrusted)
      throw new TypeError("The function that was passed to createInbox has not begun a transaction.");
    const begun = JSON.parse(
      await query(beginStatement(name, events, maxLeaseMs + TIMEOUT_MARGIN_MS)),
    ) as Begun;
    if (open.has(begun.transactionId))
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
    const { positions, transactionId } = (progress.begun = await begin(connection, call));
    open.add(transactionId);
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
      if (progress.isComplete)
        log(call.options, "error", `${describeLoss(call.events)} ${describeErrorForLog(error)}`);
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
    async function handle(): Promise<void> {
      const tx = await connection.forHandler(check);
      throwIfFailed();
      progress.status = "unknown";
      await work({ positions, tx, record });
      await Promise.all(records);
    }

    await Promise.race([handle().catch(progress.fail), progress.failed]);
    hasEnded = true;
    try {
      progress.status = await queryText(connection.own, statusStatement(transactionId), "The inbox");
    } catch (cause) {
      // After an SQL error, even one that the handler has caught, COMMIT would roll back and report success.
      progress.fail(
        hasSqlState(cause, "25P02") ? new InboxError("NOT_COMMITTED", CAUGHT_ERROR, { cause }) : cause,
      );
    }
    if (progress.status === "committed") warnOnce(call.options, OWN_COMMIT);
    else if (progress.status !== "open") progress.fail(new InboxError("NOT_COMMITTED", OWN_ROLLBACK));
    throwIfFailed();
  }

  /** Whether a handler that has failed had committed its marks. If its own connection could not say, another one is asked. */
  async function hasCommittedEarly({ begun, status, isComplete }: Progress): Promise<boolean> {
    if (status !== "unknown") return status === "committed" && !isComplete;
    const answered = new AbortController();
    const asking = driver.runElsewhere(statusStatement(begun!.transactionId)).catch(() => undefined);
    const answer = await Promise.race([asking, pause(CONNECTION_WAIT_MS, answered.signal)]);
    answered.abort();
    return answer === "committed";
  }

  return async (call, work) => {
    const [timers, closing] = [createTimers(), new AbortController()];
    let onFailed: () => void;
    const progress: Progress = {
      failed: new Promise((resolve) => (onFailed = resolve)),
      fail: (error) => ((progress.failure ??= { error }), onFailed()),
    };
    const onAbort = (): void => progress.fail(call.signal.reason);
    call.signal.addEventListener("abort", onAbort);
    const waitLimit = timers.set(CONNECTION_WAIT_MS, () =>
      progress.fail(new InboxError("CONNECTION_TIMEOUT", NO_CONNECTION)),
    );

    async function transact(): Promise<"committed" | "failed"> {
      const run = async (connection: Connection): Promise<void> => {
        timers.clear(waitLimit);
        // A library may try again after a failed commit.
        progress.isComplete = false;
        try {
          await inTransaction(connection, call, work, progress);
          progress.isComplete = true;
        } finally {
          if (progress.begun) open.delete(progress.begun.transactionId);
        }
      };
      try {
        await driver.transact(run, {
          timeoutMs: call.maxLeaseMs + TIMEOUT_MARGIN_MS + CONNECTION_WAIT_MS,
          closing: closing.signal,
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
    const outcome = await Promise.race([transact(), isStuck]);
    call.signal.removeEventListener("abort", onAbort);
    timers.clearAll();
    if (outcome === "committed") return;
    if (outcome === "stuck") {
      closing.abort();
      // PostgreSQL does not notice a closed connection during a statement. If this fails too, the statement's timeout is left.
      if (progress.begun) driver.runElsewhere(cancelStatement(progress.begun)).catch(() => {});
    }
    const { error } = progress.failure!;
    throw (await hasCommittedEarly(progress))
      ? new MarkedWithoutWork(FAILED_AFTER_COMMIT, { cause: error })
      : error;
  };
}

const NO_CONNECTION = `The inbox got no database connection within ${CONNECTION_WAIT_MS / 1_000} s. Check the database, enlarge the pool, or lower the concurrency.`;
const CAUGHT_ERROR =
  "The transaction was rolled back, because one of its statements failed and the handler went on. Await every query, and catch an SQL error only around a savepoint.";
const OWN_ROLLBACK =
  "The handler rolled back the inbox's transaction. Throw an error instead, or return to commit.";
const OWN_COMMIT =
  "a handler committed the inbox's transaction itself, so what it did afterwards is not part of it. Remove its BEGIN and COMMIT.";
const FAILED_AFTER_COMMIT =
  "the handler committed the inbox's transaction itself, and then failed. Remove its COMMIT.";

function describeLoss(events: InboxCall["events"]): string {
  const { source, id } = events[0]!;
  const others =
    events.length > 1 ? `, or for one of the ${events.length - 1} other events of its batch,` : "";
  return (
    `some work for the event ${JSON.stringify(id)} from ${JSON.stringify(source)}${others} came after the commit, and was not done. ` +
    "To handle the event again, delete its row from weir.handled, and then recover it."
  );
}

function explainFailedRecord(cause: unknown): never {
  if (!hasSqlState(cause, "42501")) throw cause;
  throw new Error("record needs a grant: give its role execute on the function weir.record_event_bytes.", {
    cause,
  });
}

function explainFailedBegin(cause: unknown): InboxError {
  if (hasSqlState(cause, "55P03"))
    return new InboxError(
      "EVENT_LOCKED",
      `Another transaction is handling the same event, and did not end within ${MARK_WAIT_MS / 1_000} s. If this goes on, look for a consumer that hangs.`,
    );
  const remedy = ["3F000", "42883"].some((code) => hasSqlState(cause, code))
    ? " Run `weir outbox install` on this database."
    : hasSqlState(cause, "42501")
      ? " Grant its role usage on the schema weir, and execute on the function weir.mark_handled."
      : "";
  return new InboxError(
    "DATABASE_ERROR",
    `The inbox could not begin, so the handler was not called.${remedy}`,
    { cause },
  );
}
