import pg from "pg";

import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../../sdk/outbox.ts";
import { outboxUrlOf } from "../command/connection.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";

const CONNECT_TIMEOUT_MS = 10_000;
const STATEMENT_TIMEOUT_MS = 120_000;
/** The application's statements queue behind a waiting lock request, so it must give up soon. */
const LOCK_TIMEOUT = "5s";
const MIN_SERVER_VERSION = 140_000;
/** The SQLSTATE with which uninstalling refuses. */
const OBJECT_IN_USE = "55006";

/** Prints the installation SQL. */
export async function printSql(): Promise<number> {
  await openOutput().write(OUTBOX_INSTALL_SQL);
  return 0;
}

/** Installs or upgrades the outbox schema. Resolves with the exit code. */
export function install(url: string | undefined): Promise<number> {
  return runSql("install", outboxUrlOf(url), OUTBOX_INSTALL_SQL, "The outbox is installed and up to date.");
}

/** Removes the outbox schema. Resolves with the exit code. */
export function uninstall(url: string | undefined, force: boolean): Promise<number> {
  return runSql("uninstall", outboxUrlOf(url), outboxUninstallSql({ force }), "The outbox is removed.");
}

async function runSql(command: string, url: string, sql: string, success: string): Promise<number> {
  let client: pg.Client | undefined;
  try {
    client = new pg.Client({
      connectionString: url,
      application_name: `weir outbox ${command}`,
      connectionTimeoutMillis: CONNECT_TIMEOUT_MS,
      query_timeout: STATEMENT_TIMEOUT_MS,
    });
    // A lost connection also fails the statement that is running.
    client.on("error", () => {});
    await client.connect();
    const { rows } = await client.query<{ server_version_num: string }>("show server_version_num");
    if (Number(rows[0]?.server_version_num) < MIN_SERVER_VERSION)
      throw new Error("The outbox needs PostgreSQL 14 or newer.");
    await client.query(
      `begin isolation level read committed; set local lock_timeout = '${LOCK_TIMEOUT}'; ${sql} commit`,
    );
  } catch (error) {
    const isRefusal = error instanceof pg.DatabaseError && error.code === OBJECT_IN_USE;
    const lines = [messageOf(error), ...(isRefusal ? [`${error.hint} To delete them, pass --force.`] : [])];
    process.stderr.write(
      `weir outbox ${command} failed:\n${lines.map((line) => `  ${withoutControls(line)}\n`).join("")}`,
    );
    return isRefusal ? 1 : 3;
  } finally {
    await client?.end();
  }
  await openOutput().write(`${success}\n`);
  return 0;
}

function messageOf(error: unknown): string {
  // Connecting to a name with several addresses fails with one error for each, and no message of its own.
  if (error instanceof AggregateError) return messageOf(error.errors[0]);
  return error instanceof Error ? error.message : String(error);
}
