import { randomBytes } from "node:crypto";
import pg from "pg";
import { inject } from "vitest";

/** An empty database whose owner is an ordinary role with the same name. */
export interface OwnedDatabase extends AsyncDisposable {
  readonly name: string;
  /** Connects as the owner. */
  readonly url: string;
  /** Connects to the same database as the superuser. */
  readonly superuserUrl: string;
}

/** Defaults that differ from PostgreSQL's wherever Weir could depend on one. */
export const UNUSUAL_DEFAULTS: Readonly<Record<string, string>> = {
  datestyle: "German, DMY",
  intervalstyle: "sql_standard",
  timezone: "Pacific/Chatham",
  bytea_output: "escape",
  extra_float_digits: "-12",
  standard_conforming_strings: "off",
  array_nulls: "off",
  transform_null_equals: "on",
  search_path: "events",
  client_encoding: "LATIN1",
  default_transaction_isolation: "serializable",
  gin_fuzzy_search_limit: "1",
  synchronous_commit: "off",
  client_min_messages: "error",
  lock_timeout: "7s",
  idle_session_timeout: "7s",
};

/** Those of {@link UNUSUAL_DEFAULTS} that a major version accepts. From 19, strings always conform to the standard. */
export function unusualDefaultsOf(version: number): Readonly<Record<string, string>> {
  return { ...UNUSUAL_DEFAULTS, ...(version >= 19 && { standard_conforming_strings: "on" }) };
}

/** Creates the role, with these defaults, and its database. Disposal drops both. `admin` is a superuser URL. */
export async function createOwnedDatabase(
  defaults: Readonly<Record<string, string>> = {},
  admin: string = inject("databaseUrl"),
): Promise<OwnedDatabase> {
  const name = `weir_test_${randomBytes(8).toString("hex")}`;
  await queryOnce(admin, `create role ${name} login password '${name}'`);
  await queryOnce(admin, `create database ${name} owner ${name}`);
  const statements = Object.entries(defaults).map(
    ([key, value]) => `alter role ${name} set ${key} = '${value}';`,
  );
  await queryOnce(admin, statements.join(""));
  const superuserUrl = Object.assign(new URL(admin), { pathname: `/${name}` }).href;
  return {
    name,
    url: Object.assign(new URL(superuserUrl), { username: name, password: name }).href,
    superuserUrl,
    async [Symbol.asyncDispose]() {
      await queryOnce(admin, `drop database ${name} with (force)`);
      await queryOnce(admin, `drop role ${name}`);
    },
  };
}

/** Runs a statement on a plain connection of its own, and returns its rows. */
export async function queryOnce(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    return (await client.query(text)).rows;
  } finally {
    await client.end();
  }
}

/** The schemas that a migration has created. */
export function listSchemas(url: string): Promise<unknown[]> {
  return queryOnce(
    url,
    "select nspname from pg_namespace where nspname !~ '^(pg_|public|information_schema)'",
  );
}
