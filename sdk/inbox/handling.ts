import { describeErrorForLog, hasSqlState } from "../deliveries/describe-error.ts";
import { isDeliveryOutcome } from "../deliveries/errors.ts";
import { log, warnOnce } from "../logger.ts";
import { queryText } from "../outbox-transaction.ts";
import type { OutboxOptions } from "../outbox/checker.ts";
import { createOutbox } from "../outbox/create-outbox.ts";
import type { Connection } from "./driver.ts";
import { createGuard, type Guard } from "./guard.ts";
import { type InboxCall, InboxError, type OpenTransaction } from "./inbox.ts";
import {
  CAUGHT_ERROR,
  CONNECTION_LOST,
  describeLateQuery,
  explainFailedRecord,
  LATE_QUERY,
  OWN_COMMIT,
  OWN_ROLLBACK,
  UNUSED_WRITE,
} from "./messages.ts";
import type { Progress } from "./progress.ts";
import { statusStatement } from "./statements.ts";

// The phases "handling" and "checking". progress.ts draws all phases.

/** One call of a handler, with its transaction's progress. */
export interface Attempt {
  readonly limits: OutboxOptions["limits"];
  readonly call: InboxCall;
  readonly work: (transaction: OpenTransaction<unknown>) => Promise<void>;
  readonly progress: Progress;
}

/** Calls the handler, and resolves if its work may be committed. After a failure, it rejects even if the handler goes on. */
export async function handleAndCheck(connection: Connection, attempt: Attempt): Promise<void> {
  const { call, progress } = attempt;
  // The phase alone cannot tell, because a transaction function that retries returns to "handling" with another call.
  let hasEnded = false;
  let hasRolledBack = connection.hasRolledBack;
  function check(): void {
    const isLate = hasEnded || progress.failure !== undefined;
    // After the handler's own ROLLBACK, a statement would commit on its own.
    if (!isLate && !hasRolledBack?.()) return;
    const error = isLate
      ? new InboxError("TRANSACTION_ENDED", LATE_QUERY)
      : new InboxError("NOT_COMMITTED", OWN_ROLLBACK);
    // Some of its work is missing, and it may not be too late to roll the rest back.
    if (progress.phase === "committing" && !progress.failure)
      log(call.options, "error", `${describeLateQuery(call.events)} ${describeErrorForLog(error)}`);
    else progress.fail(error);
    throw error;
  }
  async function askIfRolledBack(): Promise<void> {
    if (hasEnded || progress.failure) return;
    if ((await queryStatus(connection, progress).catch(() => {})) === "aborted") hasRolledBack = () => true;
  }
  const guard = createGuard(connection.rules, check, hasRolledBack ? undefined : askIfRolledBack);

  progress.enter("handling");
  const handling = callHandler(connection, attempt, guard, check).catch((error: unknown) => {
    // A query on a closed connection does not say why it was closed.
    const cause = isDeliveryOutcome(error) ? undefined : connection.closeReason?.();
    progress.fail(cause ? new InboxError("CONNECTION_LOST", CONNECTION_LOST, { cause }) : error);
  });
  await Promise.race([handling, progress.failed]);
  hasEnded = true;

  progress.enter("checking");
  if (progress.failure) await connection.stallIfClosed?.();
  await guard.end();
  await checkStatus(connection, attempt);
  progress.throwIfFailed();
}

async function callHandler(
  connection: Connection,
  { limits, call, work, progress }: Attempt,
  guard: Guard,
  check: () => void,
): Promise<void> {
  const records: Promise<string>[] = [];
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
  await connection.callHandler(guard, async (tx) => {
    progress.throwIfFailed();
    progress.status = "unknown";
    await work({ positions: progress.begun!.positions, tx, record });
    await Promise.all(records);
  });
  if (guard.hasUnusedWrite()) throw new TypeError(UNUSED_WRITE);
}

function queryStatus({ own }: Connection, { begun }: Progress): Promise<string> {
  return queryText(own, statusStatement(begun!.transactionId), "The inbox");
}

/**
 * After an SQL error, even one that the handler has caught, COMMIT would roll back and report success. The check is never
 * sent together with COMMIT, because a query that the handler has not awaited can still arrive, and must prevent the commit.
 */
async function checkStatus(connection: Connection, { call, progress }: Attempt): Promise<void> {
  try {
    progress.status = await queryStatus(connection, progress);
  } catch (cause) {
    if (hasSqlState(cause, "25P02")) progress.status = "error";
    return progress.fail(
      progress.status === "error"
        ? new InboxError("NOT_COMMITTED", CAUGHT_ERROR, { cause })
        : new InboxError("CONNECTION_LOST", CONNECTION_LOST, { cause: connection.closeReason?.() ?? cause }),
    );
  }
  if (progress.status === "committed") warnOnce(call.options, OWN_COMMIT);
  else if (progress.status !== "open") progress.fail(new InboxError("NOT_COMMITTED", OWN_ROLLBACK));
}
