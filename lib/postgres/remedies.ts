import pg from "pg";

import { TlsError, tlsRemedy } from "#postgres-client/tls.ts";

import { SLOTS_REMEDY } from "./db/budget/slots.ts";
import { DISK_REMEDY } from "./db/health/disk.ts";
import { isDiskFull, isOutOfSlots, isPermissionDenied, isStopped } from "./db/errors.ts";

/** What to do about a server that is not running. It cannot say why, so this names the cause that is easiest to miss. */
export const STOPPED_REMEDY =
  "If PostgreSQL has stopped or keeps restarting, look in its log for the cause, such as a full disk.";

/** What to do about logins that time out, or nearly do. */
export const SLOW_LOGIN_REMEDY =
  "Set WEIR_DATABASE_CONNECT_TIMEOUT to at least twice the time that a login takes.";

/** An error's whole message, without a remedy. */
export function messageOf(error: unknown): string {
  if (error instanceof TlsError) return error.cause.message;
  // Connecting to a name with several addresses fails with one error for each, and no message of its own.
  if (error instanceof AggregateError) return messageOf(error.errors[0]);
  return error instanceof Error ? error.message : String(error);
}

/** Whether a login took longer than the connect timeout. */
export function isLoginTimeout(error: unknown): boolean {
  return messageOf(error) === "timeout expired";
}

/** What to do if PostgreSQL rejects the user or the database in the URL that `variable` holds. Undefined for other errors. */
export function accessRemedy(error: unknown, variable: string): string | undefined {
  const code = error instanceof pg.DatabaseError ? error.code : undefined;
  if (code?.startsWith("28")) return `Check the user, password and sslmode in ${variable}, and pg_hba.conf.`;
  if (code === "3D000") return `Create the database, or correct its name in ${variable}.`;
  return isPermissionDenied(error)
    ? `Make the user in ${variable} the database's owner (docs/operating/postgresql.md).`
    : undefined;
}

/** What to do about a failure to connect to the URL that `variable` holds. */
export function connectionRemedy(error: unknown, variable: string): string {
  if (error instanceof pg.DatabaseError && error.code === "55000")
    return "The database is closed to connections. Unless it is under maintenance, connect to another one and run `alter database NAME allow_connections true`.";
  if (isOutOfSlots(error)) return SLOTS_REMEDY;
  if (isDiskFull(error)) return DISK_REMEDY;
  if (isStopped(error)) return `Check the host and port in ${variable}. ${STOPPED_REMEDY}`;
  if (isLoginTimeout(error))
    return `Check ${variable}, and that this machine can reach the server. ${SLOW_LOGIN_REMEDY}`;
  if (messageOf(error).includes("unsupported startup parameter"))
    return `The pooler rejects this parameter. Remove it from ${variable}, and unset PGOPTIONS.`;
  return (
    accessRemedy(error, variable) ??
    tlsRemedy(error, variable) ??
    `Check ${variable}, including its TLS parameters, and that this machine can reach the server.`
  );
}
