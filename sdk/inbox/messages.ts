import { hasSqlState } from "../deliveries/describe-error.ts";
import { type InboxCall, InboxError } from "./inbox.ts";
import { MARK_WAIT_MS, NAME_IN_USE, READ_ONLY } from "./statements.ts";

// What the inbox tells the application about a transaction that has gone wrong.

/** One of the next two remedies follows it. */
export const NO_SPARE_CONNECTION =
  "The database pool had no connection left for other queries, so the inbox rolled this transaction back, and now runs fewer handlers at once.";
export const NAME_THE_POOL =
  "If your library uses a pg pool, pass that to createInbox as the option pool, which avoids the rollback. Otherwise, enlarge the pool or lower the concurrency.";
export const RAISE_THE_LIMIT =
  "The database did not accept an extra connection. Check that it is available, raise its connection limit or its pooler's, or lower the concurrency.";
export const SERVER_CHANGED =
  "The database went down, became read-only or moved to another server during the transaction. The event will be delivered again, which uses no attempt.";
export const CONNECTION_LOST =
  "The database connection failed before the inbox could commit. The cause or PostgreSQL's log says why.";
export const UNUSED_WRITE: string =
  "The handler built a query that may write, but never ran it. Await the query. With Kysely or TypeORM, call .execute() on it first. " +
  "If it should run only under a condition, build it inside the if.";
export const NO_CONNECTION_TIMEOUT: string =
  "the inbox's pg pool has no connection timeout, so a connection attempt that hangs takes its place in the pool for ever. " +
  "Add connectionTimeoutMillis: 10_000 to the pool's options.";
export const CAUGHT_ERROR =
  "The transaction was rolled back, because one of its statements failed and the handler went on. Await every query, and catch an SQL error only around a savepoint.";
export const OWN_ROLLBACK =
  "The handler rolled back the inbox's transaction. Throw an error instead, or return to commit.";
export const LATE_QUERY =
  "The handler used tx or record after its call had ended. Await every query and every record before you return.";
export const OWN_COMMIT =
  "a handler committed the inbox's transaction itself, so what it did afterwards is not part of it. Remove its BEGIN and COMMIT.";
export const FAILED_AFTER_COMMIT =
  "the handler committed the inbox's transaction itself, and then failed. Remove its COMMIT.";

/** Describes a query that came after the commit. */
export function describeLateQuery(events: InboxCall["events"]): string {
  const { source, id } = events[0]!;
  const others =
    events.length > 1 ? `, or for one of the ${events.length - 1} other events of its batch,` : "";
  return (
    `a query or a record for the event ${JSON.stringify(id)} from ${JSON.stringify(source)}${others} came after the commit, and was not run. ` +
    "The handler's earlier work was committed, so running the handler again would repeat it. Do only the missing work."
  );
}

/** Rethrows the error of `record`, with advice if it lacks a grant. */
export function explainFailedRecord(cause: unknown): never {
  if (!hasSqlState(cause, "42501")) throw cause;
  throw new Error("record needs a grant: give its role execute on the function weir.record_event_bytes.", {
    cause,
  });
}

/** The error for a transaction that failed before its handler was called. */
export function explainFailedBegin(cause: unknown): InboxError {
  if (hasSqlState(cause, "55P03"))
    return new InboxError(
      "EVENT_LOCKED",
      `Another transaction is handling the same event, and did not end within ${MARK_WAIT_MS / 1_000} s. If this goes on, look for a consumer that hangs.`,
    );
  if (hasSqlState(cause, NAME_IN_USE))
    return new InboxError(
      "NAME_IN_USE",
      "Two subscriptions share an inbox name, so the handler was not called. " +
        "If this subscription takes over the other one's work, pass the other one's id to createInbox, in the option replaces. " +
        "Only if it does different work, give its inbox another name, under which every event is handled again.",
      { cause },
    );
  const remedy = ["3F000", "42883"].some((code) => hasSqlState(cause, code))
    ? " Run `weir outbox install` on this database."
    : hasSqlState(cause, "42501")
      ? " Grant its role usage on the schema weir, and execute on the function weir.mark_handled."
      : hasSqlState(cause, READ_ONLY)
        ? " The database is read-only. The consumer resumes by itself once the database accepts writes."
        : "";
  return new InboxError(
    "DATABASE_ERROR",
    `The inbox could not begin its database transaction, so the handler was not called.${remedy}`,
    { cause },
  );
}
