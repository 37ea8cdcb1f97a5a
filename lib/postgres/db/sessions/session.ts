import pg from "pg";

import { type ConnectionFacts, inspectConnection, queryRow } from "./connection.ts";
import { SILENCE_SETTINGS, watchSession } from "./dead-sessions.ts";
import { UnsupportedDatabaseError } from "../errors.ts";
import { SHOW_FEATURE_LEVEL } from "../version-gate.ts";

/** The oldest and the newest major version that Weir is tested with. Only older ones are rejected. */
export const VERSIONS = { oldest: 16, newest: 19 } as const;

/**
 * The settings that Weir's SQL and its parsing of results depend on. They override the defaults of the server, the
 * database and the role, as well as PGOPTIONS and the URL's `options`.
 */
export const REQUIRED_SETTINGS: Readonly<Record<string, string>> = {
  datestyle: "ISO, MDY",
  intervalstyle: "postgres",
  timezone: "UTC",
  bytea_output: "hex",
  extra_float_digits: "1",
  standard_conforming_strings: "on",
  array_nulls: "on",
  transform_null_equals: "off",
  // Weir qualifies its own names. This keeps pg_catalog first, so that no schema can shadow a built-in function.
  search_path: "public",
  // A statement that follows a lock must see what the lock's previous owner committed.
  default_transaction_isolation: "read committed",
  // Any other value makes searches omit matches at random.
  gin_fuzzy_search_limit: "0",
  // A warning is the only sign that a commit has not reached the synchronous standby.
  client_min_messages: "notice",
  statement_timeout: "0",
  lock_timeout: "0",
};

/** Options for {@link setUpSession}. */
export interface SessionOptions {
  /** The URL that the client is connected to. */
  readonly url: string;
  /** The limit on each step. */
  readonly timeoutMs: number;
  /** Further PostgreSQL settings. They take precedence over the required ones. Timeouts are in milliseconds. */
  readonly settings: Readonly<Record<string, string>>;
}

const factsByClient = new WeakMap<pg.ClientBase, ConnectionFacts>();

/**
 * Checks a new connection to Weir's database, shows the process's feature level in it, and applies its settings. They are
 * set in a statement, because PgBouncer rejects them as startup parameters.
 *
 * @throws UnsupportedDatabaseError before anything is set, if {@link unmetRequirements} finds any.
 */
export async function setUpSession(client: pg.ClientBase, options: SessionOptions): Promise<void> {
  const facts = await inspectConnection(client, options.url, options.timeoutMs);
  const [unmet] = Object.values(unmetRequirements(facts));
  if (unmet !== undefined) throw new UnsupportedDatabaseError(`${unmet.message} ${unmet.remedy}`);
  const settings = {
    ...REQUIRED_SETTINGS,
    ...SILENCE_SETTINGS,
    ...(facts.version >= 17 && { transaction_timeout: "0" }),
    // The log's offsets are committed after the rows, so a commit must be durable. Every other level waits for the disk.
    synchronous_commit: facts.synchronousCommit === "off" ? "on" : facts.synchronousCommit,
    ...options.settings,
  };
  await queryRow(
    client,
    `${SHOW_FEATURE_LEVEL}; select ${setConfigs(settings, "session")}`,
    options.timeoutMs,
  );
  factsByClient.set(client, facts);
  watchSession(client, options.url, Number(settings.idle_session_timeout));
}

/** An SQL select list that applies settings until the end of the session or of the transaction. */
export function setConfigs(
  settings: Readonly<Record<string, string>>,
  scope: "session" | "transaction",
): string {
  return Object.entries(settings)
    .map(
      ([name, value]) =>
        `pg_catalog.set_config('${name}', ${pg.escapeLiteral(value)}, ${scope === "transaction"})`,
    )
    .join(", ");
}

/** What {@link setUpSession} found when it set a connection up. */
export function factsOf(client: pg.ClientBase): ConnectionFacts | undefined {
  return factsByClient.get(client);
}

/** Why Weir cannot use a database, and what to do about it. Both are complete sentences. */
export interface UnmetRequirement {
  readonly message: string;
  readonly remedy: string;
}

/** The requirements for Weir's own database that a connection does not meet. Empty if it meets them all. */
export function unmetRequirements({
  version,
  encoding,
  pooling,
}: ConnectionFacts): Partial<Record<"version" | "encoding" | "pooler", UnmetRequirement>> {
  return {
    ...(version < VERSIONS.oldest && {
      version: {
        message: `PostgreSQL ${version} is not supported.`,
        remedy: `Use PostgreSQL ${VERSIONS.oldest} or newer.`,
      },
    }),
    ...(encoding !== "UTF8" && {
      encoding: {
        message: `The database's encoding is ${encoding}, which cannot store every event.`,
        remedy: "Create it with encoding 'UTF8'.",
      },
    }),
    ...(pooling === "transaction" && {
      pooler: {
        message:
          "The connection pooler is in transaction or statement mode, but Weir needs session settings, prepared statements and LISTEN.",
        remedy: "Connect to PostgreSQL directly, or set pool_mode = session for Weir's database.",
      },
    }),
  };
}
