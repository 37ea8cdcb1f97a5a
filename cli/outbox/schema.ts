import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../../sdk/outbox.ts";
import { outboxUrlOf } from "../command/connection.ts";
import { openOutput } from "../output/output.ts";
import { reportFailure, sqlStateOf, withDatabase } from "./database.ts";

/** How long to keep trying for a lock. The SQL divides it into attempts that are too short to delay the application. */
const LOCK_TIMEOUT = "30s";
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
  await openOutput().write(`${success}\n`);
  return 0;
}
