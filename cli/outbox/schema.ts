import { readDatabaseId } from "../../lib/postgres-client/database-id.ts";
import { createWeirAdminClient } from "../../sdk/admin.ts";
import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../../sdk/outbox.ts";
import { connect, outboxUrlOf } from "../command/connection.ts";
import { openOutput } from "../output/output.ts";
import { reportFailure, sqlStateOf, withDatabase } from "./database.ts";

/** How long to keep trying for a lock. The SQL divides it into attempts that are too short to delay the application. */
const LOCK_TIMEOUT = "30s";
/** The SQLSTATE with which uninstalling refuses. */
const OBJECT_IN_USE = "55006";
const FORGET_TIMEOUT_MS = 5_000;
const FORGET_ADVICE = "If `weir status` reports it as not relayed, run `weir outbox forget NAME`.";

/** Prints the installation SQL. */
export async function printSql(): Promise<number> {
  await openOutput().write(OUTBOX_INSTALL_SQL);
  return 0;
}

/** Installs or upgrades the outbox schema. Resolves with the exit code. */
export async function install(argument: string | undefined): Promise<number> {
  const code = await runSql("install", outboxUrlOf(argument), OUTBOX_INSTALL_SQL);
  if (code === 0) await openOutput().write("The outbox is installed and up to date.\n");
  return code;
}

/** Removes the outbox schema, and has Weir forget the outbox if it can. Resolves with the exit code. */
export async function uninstall(argument: string | undefined, force: boolean): Promise<number> {
  const url = outboxUrlOf(argument);
  const code = await runSql("uninstall", url, outboxUninstallSql({ force }));
  if (code !== 0) return code;
  // The outbox is gone either way, and the advice covers every reason for a failure.
  const isForgotten = await forget(url).catch(() => false);
  await openOutput().write(
    `The outbox is removed${isForgotten ? ", and Weir has forgotten it." : `. ${FORGET_ADVICE}`}\n`,
  );
  return 0;
}

/** Returns whether the Weir that the environment names knew the database. Rejects if there is no token. */
async function forget(url: string): Promise<boolean> {
  const { client: admin } = connect({}, createWeirAdminClient);
  const databaseId = await withDatabase("uninstall", url, (client) =>
    readDatabaseId(async (text) => (await client.query<{ value: unknown }>(text)).rows),
  );
  if (databaseId === undefined) return false;
  const signal = AbortSignal.timeout(FORGET_TIMEOUT_MS);
  const { databases } = await admin.outboxes.forgetOutbox({ databaseId }, { signal });
  return databases.length > 0;
}

async function runSql(command: string, url: string, sql: string): Promise<number> {
  try {
    await withDatabase(command, url, (client) =>
      client.query(
        `begin isolation level read committed; set local lock_timeout = '${LOCK_TIMEOUT}'; ${sql} commit`,
      ),
    );
  } catch (error) {
    const isRefusal = sqlStateOf(error) === OBJECT_IN_USE;
    reportFailure(command, error, ...(isRefusal ? ["To delete them, pass --force."] : []));
    return isRefusal ? 1 : 3;
  }
  return 0;
}
