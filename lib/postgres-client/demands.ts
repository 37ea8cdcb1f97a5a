import type pg from "pg";

import { type DatabaseUrl } from "#core/database-url.ts";

/** What a URL, or else libpq's variable for each parameter, demands of a connection. pg reads none of these. */
export interface Demands {
  readonly needsBinding: boolean;
  /** Whether it needs TLS even without an `sslmode`. */
  readonly needsTls: boolean;
  readonly needsTls13: boolean;
  /** The items of `require_auth`. Either all or none begin with "!". */
  readonly methods: readonly string[];
}

const METHOD = "(password|md5|scram-sha-256|none|gss|sspi|oauth)";
const METHODS = new RegExp(`^(!?)${METHOD}(,\\1${METHOD})*$`);

/**
 * @param isSocket whether the host is a Unix socket, which never has TLS.
 * @throws if a value is invalid or cannot be met. The message does not repeat it.
 */
export function readDemands(
  parameters: DatabaseUrl["parameters"],
  env: NodeJS.ProcessEnv,
  isSocket: boolean,
): Demands {
  const read = (name: string, variable: string, valid: RegExp, rule: string): string => {
    const value = parameters[name] ?? env[variable] ?? "";
    if (value === "" || valid.test(value)) return value;
    throw new Error(`${name in parameters ? `${name} in the database URL` : variable} must be ${rule}`);
  };
  read(
    "gssencmode",
    "PGGSSENCMODE",
    /^(disable|prefer)$/,
    "disable or prefer: Weir has no GSSAPI. Encrypt with sslmode=verify-full",
  );
  const binding = read(
    "channel_binding",
    "PGCHANNELBINDING",
    /^(disable|prefer|require)$/,
    "disable, prefer or require",
  );
  const methods = read(
    "require_auth",
    "PGREQUIREAUTH",
    METHODS,
    "a list of methods, such as scram-sha-256,md5 or !password,!none",
  );
  const version = read(
    "ssl_min_protocol_version",
    "PGSSLMINPROTOCOLVERSION",
    /^TLSv1(\.[123])?$/i,
    "a version such as TLSv1.3",
  );
  const requiresSsl = parameters["requiressl"] ?? (env["PGSSLMODE"] ? "" : env["PGREQUIRESSL"]);
  return {
    needsBinding: binding === "require",
    needsTls: !isSocket && (binding === "require" || requiresSsl === "1"),
    needsTls13: version.endsWith("3"),
    methods: methods === "" ? [] : methods.split(","),
  };
}

/**
 * Closes the connection, before pg answers, if the server asks for a kind of login that the demands rule out. pg itself only
 * prefers channel binding. Call it before connecting, so that its listeners run before pg's.
 *
 * @returns a function for when connecting has ended, with its error or null. It gives the reason to refuse the connection, if there is one.
 */
export function guardLogin(
  connection: pg.Connection,
  { needsBinding, methods }: Demands,
): (failure: Error | null) => Error | undefined {
  let refusal: Error | undefined;
  let isProven = false;
  const check = (method: string, isBound: boolean = false): void => {
    const act = method === "none" ? "skipped authentication" : `asked for ${method} authentication`;
    const isAllowed =
      methods[0]?.startsWith("!") === false ? methods.includes(method) : !methods.includes(`!${method}`);
    if (needsBinding && !isBound) refusal ??= new Error(`The server ${act} without channel binding`);
    if (!isAllowed) refusal ??= new Error(`The server ${act}, which require_auth does not allow`);
    if (refusal !== undefined) connection.stream.destroy();
    // SCRAM counts only once the server has proven that it knows the password.
    isProven = method !== "scram-sha-256";
  };
  connection.on("authenticationCleartextPassword", () => check("password"));
  connection.on("authenticationMD5Password", () => check("md5"));
  connection.on("authenticationSASL", ({ mechanisms }: { readonly mechanisms: readonly string[] }) =>
    check("scram-sha-256", mechanisms.includes("SCRAM-SHA-256-PLUS")),
  );
  // pg fails the connection if that proof is wrong.
  connection.on("authenticationSASLFinal", () => (isProven = true));
  return (failure) => {
    if (failure === null && !isProven) check("none");
    if (needsBinding && failure?.message.includes("does not support SSL"))
      return new Error("The server has no TLS, so the login would be without channel binding");
    return refusal;
  };
}
