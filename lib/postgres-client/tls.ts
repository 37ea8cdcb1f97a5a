import { readFileSync } from "node:fs";
import { type ConnectionOptions, createSecureContext, getCACertificates, type SecureContext } from "node:tls";
import type pg from "pg";

import { readDatabaseUrl } from "#core/database-url.ts";
import { publicTextOf } from "#core/public-text.ts";
import { isUntrustedCertificate, skipsVerification } from "#core/tls.ts";

import { type Demands } from "./demands.ts";

/** pg reads these from a URL, and then ignores its option `ssl`. */
const PARAMETERS = ["ssl", "sslmode", "sslrootcert", "sslcert", "sslkey", "sslnegotiation"];

/**
 * Turns the TLS parameters of a URL into pg's options. They mean what they do in pg 8, which verifies the certificate and
 * the host's name unless the URL says not to. `sslrootcert=system` means what it does in libpq.
 *
 * @param ca certificate authorities in PEM. They count like `sslrootcert`, and in addition to it.
 * @param defaultMode the value of PGSSLMODE. It applies only without `ca` and TLS parameters, so it never weakens those.
 * @param demands if nothing else turns on the TLS that they need, it verifies nothing, as in libpq.
 * @throws if a file cannot be read, or the parameters contradict each other.
 */
export function resolveTls(
  url: string,
  ca: string | undefined,
  defaultMode: string | undefined,
  { needsTls, needsTls13 }: Demands,
): pg.ClientConfig {
  const { parameters } = readDatabaseUrl(url);
  const { ssl, sslmode, sslrootcert, sslcert, sslkey, sslpassword, sslnegotiation, uselibpqcompat } =
    parameters;
  const rest = new URLSearchParams(parameters);
  const isRewritten = PARAMETERS.some((name) => rest.has(name));
  for (const name of PARAMETERS) rest.delete(name);
  const config = {
    connectionString: isRewritten ? `${url.split("?")[0]}?${rest.toString()}` : url,
    sslnegotiation: sslnegotiation as pg.ClientConfig["sslnegotiation"],
  };
  const version = needsTls13 && ({ minVersion: "TLSv1.3" } as const);
  if (!(sslmode || sslrootcert || sslcert || sslkey || ca)) {
    const mode = ssl ?? (sslnegotiation === "direct" ? "verify-full" : defaultMode);
    // Any other mode verifies, where pg would connect in plain text if PGSSLMODE is "allow" or misspelt.
    const isOff = !mode || mode === (ssl === undefined ? "disable" : "0");
    const isUnverified = isOff || mode === "no-verify";
    return {
      ...config,
      ssl: (!isOff || needsTls) && { ...version, ...(isUnverified && { rejectUnauthorized: false }) },
    };
  }

  const check = checkOf(sslmode, uselibpqcompat === "true", Boolean(sslrootcert || ca));
  const isSystem = sslrootcert === "system";
  if (isSystem && check !== "name") throw new Error("sslrootcert=system needs sslmode=verify-full");
  const own = [ca, sslrootcert && !isSystem ? read("sslrootcert", sslrootcert) : undefined].filter(
    (pem) => pem !== undefined,
  );
  const files = {
    ...(own.length > 0 && { ca: own }),
    ...(sslcert && { cert: read("sslcert", sslcert) }),
    ...(sslkey && { key: read("sslkey", sslkey) }),
    ...(sslpassword && { passphrase: sslpassword }),
    ...version,
  };
  return {
    ...config,
    ssl: sslmode !== "disable" && {
      ...(isSystem ? { secureContext: withSystemAuthorities(files) } : files),
      ...(check === "nothing" && { rejectUnauthorized: false }),
      ...(check === "authority" && { checkServerIdentity: () => undefined }),
    },
  };
}

function read(parameter: string, path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    // Without its cause, because ENOENT also means the socket of a server that is down, which is waited for.
    throw new Error(`Cannot read the file that ${parameter} names in the URL: ${(error as Error).message}`);
  }
}

/** How much of the server's certificate a mode checks. "name" includes the authority. */
function checkOf(
  mode: string | undefined,
  isLibpq: boolean,
  hasAuthority: boolean,
): "nothing" | "authority" | "name" {
  if (skipsVerification(mode, isLibpq)) return "nothing";
  if (!isLibpq || (mode !== "require" && mode !== "verify-ca")) return "name";
  if (hasAuthority) return "authority";
  if (mode === "require") return "nothing";
  throw new Error("sslmode=verify-ca needs sslrootcert=FILE or WEIR_DATABASE_CA");
}

/** Kept, because parsing hundreds of certificates would block the event loop for each connection. */
let last: { readonly key: string; readonly context: SecureContext } | undefined;

/** Includes the authorities of Node.js, because slim images have none of their own. */
function withSystemAuthorities(files: ConnectionOptions): SecureContext {
  const key = JSON.stringify(files);
  if (last?.key !== key) {
    const ca = [files.ca ?? [], getCACertificates("system"), getCACertificates("default")].flat();
    last = { key, context: createSecureContext({ ...files, ca }) };
  }
  return last.context;
}

/** Connecting failed because of TLS, or of a login that the URL rules out. The message has the cause and the remedies. */
export class TlsError extends Error {
  override readonly name = "TlsError";
  declare readonly cause: Error;
  /** That of the cause. */
  readonly code: unknown;
  readonly publicText: string;
  constructor(cause: Error) {
    super(`${cause.message}. ${tlsRemedy(cause)}`, { cause });
    this.publicText = `${publicTextOf(cause)}. ${tlsRemedy(cause)}`;
    this.code = "code" in cause ? cause.code : undefined;
  }
}

/** What to do about a connection that is encrypted, but not verified. */
export const VERIFY_REMEDY =
  "Set WEIR_DATABASE_CA to the server's certificate authority. If the URL has an sslmode, make it verify-full.";

/** What to do about a failure of TLS, with the URL that `variable` holds. Undefined for any other error. */
export function tlsRemedy(error: unknown, variable?: string): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const { message } = error instanceof TlsError ? error.cause : error;
  const url = variable === undefined ? "the URL" : `the URL in ${variable}`;
  if (isUntrustedCertificate(message))
    return `Set WEIR_DATABASE_CA to the server's certificate authority, as PEM text. If it is in a file, add &sslrootcert=FILE to ${url}, or set NODE_EXTRA_CA_CERTS=FILE. If the operating system trusts it, add &sslrootcert=system. If your provider publishes none, sslmode=no-verify encrypts without checking who answers, and so does the variable PGSSLMODE=no-verify if the URL has no TLS parameters. If your host sets some, start Weir with DATABASE_URL="$DATABASE_URL&sslmode=no-verify".`;
  if (message.includes("does not match certificate's altnames"))
    return `Put a host that the certificate names into ${url}. To check only a private certificate authority, use sslmode=verify-ca&uselibpqcompat=true. If the URL cannot be edited and has no TLS parameters, PGSSLMODE=no-verify without WEIR_DATABASE_CA encrypts without checking who answers.`;
  if (/certificate (has expired|is not yet valid)/.test(message))
    return "Check this machine's clock, and renew the certificate of the server or of its authority.";
  if (message.includes("does not support SSL"))
    return `Turn on TLS in the server. On a network that you trust, use sslmode=disable in ${url} instead, or unset PGSSLMODE and WEIR_DATABASE_CA if they turned TLS on.`;
  if (message.includes("alert protocol version"))
    return `Allow a newer version of TLS in the server. Weir needs TLS 1.2, or what ssl_min_protocol_version in ${url} or PGSSLMINPROTOCOLVERSION says.`;
  if (/without channel binding$|channel binding check failed/.test(message))
    return `Channel binding needs TLS that no proxy ends, and scram-sha-256 in pg_hba.conf and for the role's password. To do without it, remove channel_binding=require from ${url}, and unset PGCHANNELBINDING.`;
  if (message.endsWith("require_auth does not allow"))
    return `Change the method in pg_hba.conf, or allow it with require_auth in ${url} or with PGREQUIREAUTH.`;
  if (message.includes("requires a valid client certificate"))
    return `Add &sslcert=FILE&sslkey=FILE to ${url}.`;
  // The second is PgBouncer's.
  if (/pg_hba\.conf.*no encryption$|^SSL required/.test(message))
    return `If the server requires TLS, use sslmode=verify-full in ${url}, or set the variable PGSSLMODE=verify-full if you cannot edit the URL. Otherwise, allow this host and user in pg_hba.conf.`;
  return undefined;
}
