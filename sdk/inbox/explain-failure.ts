import { isDeliveryOutcome, MarkedWithoutWork } from "../deliveries/errors.ts";
import { pause, within } from "../waits.ts";
import type { Connection, Driver } from "./driver.ts";
import type { Attempt } from "./handling.ts";
import { CLOSE_WAIT_MS } from "./idle-timeouts.ts";
import { InboxError } from "./inbox.ts";
import { FAILED_AFTER_COMMIT, SERVER_CHANGED } from "./messages.ts";
import { CONNECTION_WAIT_MS, REPLY_WAIT_MS } from "./progress.ts";
import { type Begun, type Inquiry, inquiryStatement } from "./statements.ts";

/** Marks the events of a call. */
type Mark = (connection: Connection) => Promise<Begun>;

/**
 * Returns the error with which a failed call ends. That is the call's own error, with two exceptions. If the handler had
 * committed by itself, the delivery fails permanently. If the database server is at fault, the delivery uses no attempt.
 */
export async function explainFailure(
  driver: Driver,
  { call, progress }: Attempt,
  mark: Mark,
): Promise<unknown> {
  const { begun, status } = progress;
  const { error } = progress.failure!;
  const failedAfterCommit = (): Error => new MarkedWithoutWork(FAILED_AFTER_COMMIT, { cause: error });

  // Only the inbox's COMMIT has failed. If it took effect, all the work is done, and the retry skips it.
  if (progress.phase === "committing")
    return status === "committed" ? error : blame(await inquire(driver, begun!));
  if (status === "committed") return failedAfterCommit();
  if (status !== "unknown" && status !== "error") return error;

  // The transaction's own connection could not say what has become of it.
  const inquiry = await inquire(driver, begun!);
  // After a switch or a crash, the id may belong to another transaction, so the marks decide.
  if (inquiry?.hasCommitted && ((await hasMarks(driver, begun!, mark)) ?? inquiry.server === begun!.server))
    return failedAfterCommit();
  return status === "error" ? error : blame(inquiry);

  /** A session that ends on a healthy server may be the handler's fault, and must not be retried without limit. */
  function blame(answer: Inquiry | undefined): unknown {
    const isServerAtFault = answer
      ? answer.isReadOnly || answer.server !== begun!.server
      : !call.signal.aborted;
    if (!isServerAtFault || isDeliveryOutcome(error)) return error;
    return new InboxError("DATABASE_ERROR", SERVER_CHANGED, { cause: error });
  }
}

/** Asks about a transaction on another connection. Undefined if the database does not answer. */
async function inquire(driver: Driver, begun: Begun): Promise<Inquiry | undefined> {
  // In some pools, a query on a connection that is closing makes later queries on that connection fail or hang.
  await pause(CLOSE_WAIT_MS);
  const answer = await within(CONNECTION_WAIT_MS, driver.runElsewhere(inquiryStatement(begun))).catch(
    () => {},
  );
  return answer ? (JSON.parse(answer) as Inquiry) : undefined;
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
