/** The fields that say what kind of error it is. Node.js sets `syscall`, and PostgreSQL `severity` and `routine`. */
interface TypedError extends Error {
  readonly publicText?: string;
  readonly code?: unknown;
  readonly syscall?: string;
  readonly severity?: string;
  readonly routine?: string;
  readonly errors?: unknown;
}

const MAX_DEPTH = 8;
const SYSTEM_CODE = /^E(AI_)?[A-Z]+$/;

const BY_CODE: ReadonlyMap<string, string> = new Map([
  ["ERR_TLS_CERT_ALTNAME_INVALID", "the server's certificate is for another host"],
  ["28000", "the role may not log in, or not from this host"],
  ["28P01", "password authentication failed"],
  ["3D000", "the database does not exist"],
  ["53100", "the database has a full disk"],
]);

/** Why PostgreSQL or a pooler refused or ended a session. Their own messages can name the role, the database or the host. */
const BY_FATAL_CODE: ReadonlyMap<string, string> = new Map([
  ["42501", "the role may not connect to the database"],
  ["53300", "too many connections for role, database or server"],
  ["55000", "the database is not currently accepting connections"],
  ["57P01", "an administrator or a shutdown ended the connection"],
  ["57P03", "the database is starting, stopping or recovering"],
]);

/** Gives an error the text that {@link publicTextOf} returns for it. */
export function withPublicText<E extends Error>(error: E, publicText: string): E {
  return Object.assign(error, { publicText });
}

/**
 * What anyone may be told of an error, as on /readyz. The messages of failed connections and logins name addresses and roles,
 * so those errors, and any that they caused, are described from their codes. Any other gives its message.
 */
export function publicTextOf(error: unknown): string {
  return findText(error, 0) ?? (error instanceof Error ? error.message : String(error));
}

function findText(error: unknown, depth: number): string | undefined {
  if (!(error instanceof Error) || depth >= MAX_DEPTH) return undefined;
  const { publicText, cause, errors }: TypedError = error;
  let text = publicText ?? describeCode(error);
  for (const inner of [cause, errors].flat()) text ??= findText(inner, depth + 1);
  return text;
}

function describeCode({ code, syscall, severity = "ERROR", routine }: TypedError): string | undefined {
  if (typeof code !== "string") return undefined;
  if (BY_CODE.has(code)) return BY_CODE.get(code);
  if (SYSTEM_CODE.test(code)) return syscall === undefined ? code : `${syscall} ${code}`;
  if (code === "54000" && (routine === "GetNewTransactionId" || routine === "GetNewMultiXactId"))
    return "the database refuses writes until it is vacuumed, to avoid a wraparound";
  if (severity === "ERROR") return undefined;
  // PostgreSQL may translate the severity, and then it is unknown whether the session has ended.
  return (severity === "FATAL" && BY_FATAL_CODE.get(code)) || `SQLSTATE ${code} (see the process's log)`;
}
