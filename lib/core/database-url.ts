import { nearest, simplified } from "./filter/suggest.ts";

// Every runtime has it, but this layer has the types of none.
declare const URL: { parse(url: string, base?: string): ParsedUrl | null };

interface ParsedUrl extends Readonly<Record<"host" | "pathname" | "search" | "hash", string>> {
  readonly searchParams: Iterable<readonly [string, string]>;
}

/** Unlike the URL class, pg accepts a user without a host, as in postgres://app@/shop?host=/socket. */
function parse(url: string): ParsedUrl | null {
  return URL.parse(url) ?? URL.parse(url.replace("@/", "@localhost/"), "postgres://localhost");
}

/** The parts of a PostgreSQL URL that are not secret, apart from some of its parameters. */
export interface DatabaseUrl {
  /** The server as the URL names it: a host with any port, or the folder of a socket. It may be "". */
  readonly host: string;
  /** The database's name, with its percent-encoding. It may be "". */
  readonly database: string;
  /** A parameter that is repeated has its last value, as in libpq and pg. */
  readonly parameters: Readonly<Record<string, string>>;
}

/** Reads a PostgreSQL URL. The parts of one that cannot be parsed are empty. */
export function readDatabaseUrl(url: string): DatabaseUrl {
  const parsed = parse(url);
  const parameters = Object.fromEntries(parsed?.searchParams ?? []);
  return {
    host: parameters["host"] || parsed?.host || "",
    database: parsed?.pathname.slice(1) ?? "",
    parameters,
  };
}

/** The parameters of a URL, or environment variables. */
type Values = Readonly<Record<string, string | undefined>>;

/** What is wrong with a URL for which {@link hasSeveralHosts} is true. It follows the URL's name. */
export const ONE_HOST_RULE =
  "has several hosts, and Weir connects to only one. Name one host, such as a DNS name or a proxy that follows a failover";

/** The host of a PostgreSQL URL as it is written, perhaps with a port, or "". The URL need not be valid. */
export function hostOf(url: string): string {
  return /.*[?&]host=([^&#]+)/.exec(url)?.[1] ?? /\/\/(?:[^?]*@)?([^/?#]*)/.exec(url)?.[1] ?? "";
}

/** Whether a PostgreSQL URL has a list of hosts, which libpq would try in turn. */
export function hasSeveralHosts(url: string): boolean {
  return /^(\[[^\]]*\]|[^:]*)(:\d*)?(,|%2c)/i.test(hostOf(url));
}

/** What is wrong with a URL for which {@link isMalformed} is true. It follows the URL's name. */
export const VALID_URL_RULE =
  "is not a valid URL. Check its host and port, and percent-encode special characters in a user name or password, such as # as %23, / as %2F and ? as %3F";

/**
 * Whether a PostgreSQL URL cannot be parsed, or is cut short inside its password. In postgres://app:12/34@db/shop, the host
 * would be "app", and errors would show the rest of the password as the database's name.
 */
export function isMalformed(url: string): boolean {
  const parsed = parse(url);
  if (parsed === null) return true;
  return /@.*[:/]/.test(parsed.pathname) || /^[^=]*@/.test(parsed.search) || parsed.hash.includes("@");
}

const NO_REVOCATION = "Weir does not check whether a certificate is revoked";

/**
 * What libpq reads and Weir does not, and what follows from that. Obeying the first three would move an installation to
 * another database.
 */
const IGNORED: readonly (readonly [parameter: string, variable: string, advice: string])[] = [
  ["hostaddr", "PGHOSTADDR", "Weir connects to the URL's host"],
  ["dbname", "", "Weir uses the database in the URL's path"],
  ["service", "PGSERVICE", "put the service's settings into the URL"],
  ["passfile", "", "put the password into the URL, or set PGPASSFILE"],
  ["requirepeer", "PGREQUIREPEER", "Weir does not check who owns a Unix socket"],
  ["target_session_attrs", "PGTARGETSESSIONATTRS", "Weir connects to a primary and a standby alike"],
  ["sslcrl", "PGSSLCRL", NO_REVOCATION],
  ["sslcrldir", "PGSSLCRLDIR", NO_REVOCATION],
  ["", "PGSSLROOTCERT", "add sslrootcert=FILE to the URL, or set WEIR_DATABASE_CA"],
  ["", "PGSSLCERT", "add sslcert=FILE to the URL"],
  ["", "PGSSLKEY", "add sslkey=FILE to the URL"],
];

/** The parameters that Weir reads and that protect a connection, each with its variable if Weir reads one. */
const PROTECTIONS: Readonly<Record<string, string>> = {
  sslmode: "PGSSLMODE",
  sslrootcert: "",
  sslcert: "",
  sslkey: "",
  sslpassword: "",
  sslnegotiation: "",
  ssl_min_protocol_version: "PGSSLMINPROTOCOLVERSION",
  requiressl: "PGREQUIRESSL",
  channel_binding: "PGCHANNELBINDING",
  require_auth: "PGREQUIREAUTH",
  gssencmode: "PGGSSENCMODE",
};
const PARAMETERS = Object.keys(PROTECTIONS);
const VARIABLES = Object.values(PROTECTIONS).filter((name) => name !== "");

/** A name that sounds like a protection. Other characters than these could be part of a password. */
const SOUNDS_PROTECTIVE = /^[\w-]*(ssl|tls|binding|require|encrypt|gssenc)[\w-]*$/i;
/** A protection that has become part of the previous parameter, or follows "&amp;". */
const MISPLACED = new RegExp(`[?;, ](${PARAMETERS.join("|")})=`);

/** Values that ask for what Weir does anyway. */
const WITHOUT_EFFECT = /^(.*=|sslsni=1|sslcertmode=allow|target_session_attrs=(any|prefer-standby))$/;

/** The ignored parameters that choose a database or a password. All others ask for a protection. */
const NOT_PROTECTIVE = ["hostaddr", "dbname", "service", "passfile", "target_session_attrs"];

/** A parameter that is ignored, but decides in libpq where or how safely it connects. It has no value, which may be secret. */
export interface IgnoredParameter {
  readonly name: string;
  readonly advice: string;
  /** Whether the connection is less safe than its URL says. */
  readonly isProtective: boolean;
}

/** Finds the ignored parameters among those of a URL. */
export function findIgnored(parameters: Values): IgnoredParameter[] {
  return Object.entries(parameters).flatMap(([name, value]) => {
    const misplaced = MISPLACED.exec(`${name}=${value}`)?.[1];
    if (misplaced !== undefined)
      return { name: misplaced, advice: "put a single & before it", isProtective: true };
    const advice =
      IGNORED.find(([parameter]) => parameter !== "" && parameter === name)?.[2] ?? adviceOnSpelling(name);
    if (advice === undefined || WITHOUT_EFFECT.test(`${name}=${value}`)) return [];
    return { name, advice, isProtective: !NOT_PROTECTIVE.includes(name) };
  });
}

/** A warning for each ignored parameter of the URL that `place` names. */
export function ignoredParameters(parameters: Values, place: string): string[] {
  return findIgnored(parameters).map(({ name, advice }) => `${name} in ${place} is ignored; ${advice}`);
}

function adviceOnSpelling(name: string): string | undefined {
  if ([...PARAMETERS, "ssl", "sslcompression"].includes(name)) return undefined;
  const meant = nearest(name, PARAMETERS);
  if (meant !== undefined) return `it protects nothing unless it is spelt ${meant}`;
  return SOUNDS_PROTECTIVE.test(name) ? "docs/reference/database.md lists the TLS parameters" : undefined;
}

/** Like {@link ignoredParameters}, for libpq's environment variables. */
export function ignoredVariables(env: Values): string[] {
  const ignored = IGNORED.filter(
    ([name, variable]) => !WITHOUT_EFFECT.test(`${name}=${env[variable] ?? ""}`),
  );
  const misspelt = Object.keys(env).flatMap((name) => {
    const meant = VARIABLES.find((each) => simplified(each) === simplified(name));
    return meant === undefined || env[meant] || !env[name]
      ? []
      : `${name} is ignored; did you mean ${meant}?`;
  });
  return [...ignored.map(([, variable, advice]) => `${variable} is ignored; ${advice}`), ...misspelt];
}
