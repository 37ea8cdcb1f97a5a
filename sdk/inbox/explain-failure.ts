import { isDeliveryOutcome, MarkedWithoutWork } from "../deliveries/errors.ts";
import { pause, within } from "../timers.ts";
import type { Connection, Driver } from "./driver.ts";
import type { Attempt } from "./handling.ts";
import { CLOSE_WAIT_MS } from "./idle-timeouts.ts";
import { InboxError } from "./inbox.ts";
import { FAILED_AFTER_COMMIT, SERVER_CHANGED } from "./messages.ts";
import { CONNECTION_WAIT_MS, REPLY_WAIT_MS } from "./progress.ts";
import { type Begun, type Inquiry, inquiryStatement } from "./statements.ts";

type Mark = (connection: Connection) => Promise<Begun>;

/**
 * Returns the error with which a failed call ends. If the transaction's own connection could not say what happened, another
 * one is asked. `mark` marks the call's events.
 */
export async function explainFailure(
  driver: Driver,
  { call, progress }: Attempt,
  mark: Mark,
): Promise<unknown> {
  const { begun, status } = progress;
  const { error } = progress.failure!;
  const wasCommitting = progress.phase === "committing";
  const hadCommitted = (): Error => new MarkedWithoutWork(FAILED_AFTER_COMMIT, { cause: error });
  if (status === "committed") return wasCommitting ? error : hadCommitted();
  if (status !== "unknown" && status !== "error" && !wasCommitting) return error;
  // In some pools, a query on a connection that is closing makes later queries on that connection fail or hang.
  await pause(CLOSE_WAIT_MS);
  const answer = await within(CONNECTION_WAIT_MS, driver.runElsewhere(inquiryStatement(begun!))).catch(
    () => {},
  );
  const inquiry = answer ? (JSON.parse(answer) as Inquiry) : undefined;
  const isSameServer = inquiry?.server === begun!.server;
  // After a switch or a crash, the id may belong to another transaction, so the marks decide.
  if (!wasCommitting && inquiry?.hasCommitted && ((await hasMarks(driver, begun!, mark)) ?? isSameServer))
    return hadCommitted();
  // A session that ends on a healthy server may be the handler's fault, and must not be retried without limit.
  const isServerAtFault = inquiry ? inquiry.isReadOnly || !isSameServer : !call.signal.aborted;
  return isServerAtFault && status !== "error" && !isDeliveryOutcome(error)
    ? new InboxError("DATABASE_ERROR", SERVER_CHANGED, { cause: error })
    : error;
}

/** Whether the database has the marks that a transaction made. Undefined if it does not answer. */
async function hasMarks(driver: Driver, { positions }: Begun, mark: Mark): Promise<boolean | undefined> {
  let missing: readonly number[] | undefined;
  // The application's role cannot read the marks, so this tries to make them again.
  async function markAndRollBack(connection: Connection): Promise<void> {
    missing = (await mark(connection)).positions;
    throw new Error("The inbox rolls back a transaction that only looked for its rows.");
  }
  const closing = new AbortController();
  const marking = driver.transact(markAndRollBack, { timeoutMs: REPLY_WAIT_MS, closing: closing.signal });
  await within(CONNECTION_WAIT_MS, marking).catch(() => {});
  closing.abort();
  return missing?.every((position) => !positions.includes(position));
}
