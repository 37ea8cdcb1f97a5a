import pg from "pg";

import { StoreTimeoutError } from "#core/store/store.ts";

/**
 * What a database error means for the records being written (invariant 7 in docs/internals/architecture.md):
 * - "data": the record itself cannot be stored, and retrying will not help.
 * - "unavailable": the database is down or out of resources. The record is not at fault.
 * - "operations": needs a retry or an operator, such as a deadlock, a missing partition or a bug.
 */
export type FailureClass = "data" | "unavailable" | "operations";

/** Keyed by SQLSTATE prefix. The longest match wins, and the default is "operations". */
const BY_SQLSTATE: Readonly<Record<string, FailureClass>> = {
  // Bad COPY framing, a bad binary value or a forbidden null point to our encoder or a changed column, not to the
  // record.
  "22P04": "operations",
  "22P03": "operations",
  "22004": "operations",
  // Program limit exceeded: a value is too large for an index, or too deeply nested for a parser.
  "54000": "data",
  "54001": "data",
  "57P": "unavailable", // operator intervention: shutdown, crash, starting up
  "08": "unavailable", // connection exception
  "22": "data", // data exception
  // Integrity constraint violation. None of Weir's constraints depends on a record's content, so the cause is a newer
  // schema or a constraint that someone else added.
  "23": "operations",
  "53": "unavailable", // insufficient resources: memory, disk, connections
};

/** These functions of PostgreSQL report 54000 for every write when it is close to wraparound, whatever the record. */
const WRAPAROUND_ROUTINES: ReadonlySet<unknown> = new Set(["GetNewTransactionId", "GetNewMultiXactId"]);

/** Node's error codes for a peer that is unreachable or has disconnected. */
const NETWORK_CODES: ReadonlySet<string> = new Set([
  "ECONNREFUSED",
  "ECONNRESET",
  "ECONNABORTED",
  "EPIPE",
  "ETIMEDOUT",
  "EHOSTUNREACH",
  "EHOSTDOWN",
  "ENETUNREACH",
  "ENETDOWN",
  "ENOTFOUND",
  "EAI_AGAIN",
  "ENOENT", // the Unix socket of a server that is down
]);

/** The message of a pool's error if no connection became free in time. */
export const POOL_TIMEOUT = "timeout exceeded when trying to connect";

/** pg and pg-pool give these errors no code. Tests provoke them for real, to catch rewording in an upgrade. */
const CLIENT_MESSAGES: ReadonlySet<string> = new Set([
  POOL_TIMEOUT,
  "timeout expired",
  "Connection terminated",
  "Connection terminated unexpectedly",
  "Connection terminated due to connection timeout",
  "Query read timeout",
  "Client has encountered a connection error and is not queryable",
  "Client was closed and is not queryable",
]);

const MAX_CAUSES = 8;
const SQLSTATE = /^[0-9A-Z]{5}$/;

/** The server's version, its encoding or a pooler rules out this database. The message says what to do. */
export class UnsupportedDatabaseError extends Error {
  override readonly name = "UnsupportedDatabaseError";
}

/** A transaction has committed on the primary, but a failover could still lose it. */
export class UnreplicatedCommitError extends Error {
  override readonly name = "UnreplicatedCommitError";
  constructor() {
    super(
      "A commit's wait for the synchronous standby was cancelled, so the standby may not have it. Check the standby.",
    );
  }
}

/** Classifies a database error. If it is not recognised, its chain of causes is checked. */
export function classify(error: unknown): FailureClass {
  if (isOutOfSlots(error)) return "unavailable";
  for (
    let current = error, depth = 0;
    current instanceof Error && depth < MAX_CAUSES;
    current = current.cause, depth++
  ) {
    if (current instanceof UnsupportedDatabaseError || current instanceof UnreplicatedCommitError)
      return "unavailable";
    const code = "code" in current && typeof current.code === "string" ? current.code : undefined;
    if (code !== undefined && NETWORK_CODES.has(code)) return "unavailable";
    if ("routine" in current && WRAPAROUND_ROUTINES.has(current.routine)) return "operations";
    if (code !== undefined && SQLSTATE.test(code))
      return (
        BY_SQLSTATE[code] ?? BY_SQLSTATE[code.slice(0, 3)] ?? BY_SQLSTATE[code.slice(0, 2)] ?? "operations"
      );
    if (CLIENT_MESSAGES.has(current.message)) return "unavailable";
  }
  return "operations";
}

/**
 * Whether PostgreSQL reported that a statement outside a transaction failed and changed nothing. A lost connection or a
 * terminated session says nothing about that, because it can come after the commit.
 */
export function isRolledBack(error: unknown): boolean {
  return (
    error instanceof pg.DatabaseError &&
    !/^(08|57P|XX|58)/.test(codeOf(error)) &&
    error.severity !== "FATAL" &&
    error.severity !== "PANIC"
  );
}

/** An error's SQLSTATE or Node.js code, or "" if it has none. */
function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "";
}

/**
 * SQLSTATE prefixes that do not depend on the query: failed authentication (28), a primary that has become a standby
 * (25006), and a rollback such as a recovery conflict on a replica (40).
 */
const TRANSIENT_READ_CODES = /^(28|25006|40)/;

/**
 * Whether a read failed because of the database's state rather than the query, so that a retry may succeed. For writes
 * of records, use {@link classify}.
 */
export function isTransientReadError(error: unknown): boolean {
  if (classify(error) === "unavailable") return true;
  // The session was refused or ended, such as by a database that does not allow connections.
  if (error instanceof pg.DatabaseError && error.severity === "FATAL") return true;
  return TRANSIENT_READ_CODES.test(codeOf(error));
}

/** A statement timed out: the server cancelled it, or had still not responded one second after the timeout. */
export class QueryTimeoutError extends StoreTimeoutError {
  override readonly name = "QueryTimeoutError";
  /** Whether it was waiting for another session's table lock. */
  readonly isLocked: boolean;
  constructor(cause: unknown) {
    super(
      isLockTimeout(cause)
        ? "The query timed out waiting for a table lock in PostgreSQL, such as VACUUM FULL takes."
        : "The query exceeded the statement timeout.",
      { cause },
    );
    this.isLocked = isLockTimeout(cause);
  }
}

/** Whether a statement timed out waiting for a lock (55P03, lock_not_available). */
export function isLockTimeout(error: unknown): boolean {
  return codeOf(error) === "55P03";
}

/** Whether a statement timed out on the server (57014, query_canceled) or in the client. */
export function isQueryTimeout(error: unknown): boolean {
  return codeOf(error) === "57014" || (error instanceof Error && error.message === "Query read timeout");
}

/** The SQLSTATEs for an undefined schema, table, column or function. */
const UNDEFINED_CODES: ReadonlySet<string> = new Set(["3F000", "42P01", "42703", "42883"]);

/** Whether a statement referred to an object that does not exist. */
export function isUndefinedObject(error: unknown): boolean {
  return UNDEFINED_CODES.has(codeOf(error));
}

/** Whether the connection's role lacks a required privilege (42501, insufficient_privilege). */
export function isPermissionDenied(error: unknown): boolean {
  return codeOf(error) === "42501";
}

/** Whether a write was sent to a read-only database, such as a standby (25006, read_only_sql_transaction). */
export function isReadOnly(error: unknown): boolean {
  return codeOf(error) === "25006";
}

/** What keeps an object from being dropped, such as a view (2BP01, dependent_objects_still_exist). Undefined for other errors. */
export function dependentObjectsOf(error: unknown): string | undefined {
  if (codeOf(error) !== "2BP01") return undefined;
  return (error as { readonly detail?: string }).detail?.replaceAll("\n", ", ") ?? "";
}

/** The refusals of PgBouncer and Supavisor, whose SQLSTATEs are those of any other error. */
const POOLER_IS_FULL =
  /no more connections allowed|client connections exceeded|max client(s| connections) reached/i;
/** PostgreSQL's own refusals, which PgBouncer repeats without their SQLSTATE. */
const SERVER_IS_FULL = /too many (clients already|connections for)|remaining connection slots are reserved/;

/** Whether PostgreSQL (53300, too_many_connections) or a pooler refused a connection for lack of slots, in an error or its causes. */
export function isOutOfSlots(error: unknown, depth: number = 0): boolean {
  if (!(error instanceof Error) || depth >= MAX_CAUSES) return false;
  const code = codeOf(error);
  return (
    code === "53300" ||
    (/^(08|XX)/.test(code) && (POOLER_IS_FULL.test(error.message) || SERVER_IS_FULL.test(error.message))) ||
    isOutOfSlots(error.cause, depth + 1)
  );
}

/** Follows the name of a database that refuses connections for lack of slots. */
export const NO_SLOTS = "has no free connection slots";

/** Whether PostgreSQL could not write for lack of space (53100, disk_full), in an error or its causes. */
export function isDiskFull(error: unknown, depth: number = 0): boolean {
  if (!(error instanceof Error) || depth >= MAX_CAUSES) return false;
  return codeOf(error) === "53100" || isDiskFull(error.cause, depth + 1);
}

/** Whether nothing listens at the server's address, or the server is starting, stopping or recovering (57P03). */
export function isStopped(error: unknown): boolean {
  return codeOf(error) === "ECONNREFUSED" || codeOf(error) === "57P03";
}

/** Follows the name of a database that cannot write for lack of space. */
export const FULL_DISK = "has a full disk";

/** What an error that made a database unusable says about it. It follows the database's name in a sentence. */
export function conditionOf(error: unknown): string {
  if (isDiskFull(error)) return FULL_DISK;
  return isOutOfSlots(error) ? NO_SLOTS : "is unavailable";
}

/** Whether a row with the same key already exists (23505, unique_violation). */
export function isUniqueViolation(error: unknown): boolean {
  return codeOf(error) === "23505";
}

/** Whether the SQL function `consumer.check_assumption` has failed the transaction. */
export function isWrongAssumption(error: unknown): boolean {
  return codeOf(error) === "WR001";
}
