import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";

import { postgresOwner } from "../../../dev/database/owner.ts";
import { startChild, untilReady } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { createServiceFolder } from "../local-services.ts";
import { queryOnce } from "./query.ts";

/** The path of PgBouncer, or undefined if it is not installed. Debian puts it outside an ordinary user's PATH. */
const PGBOUNCER: string | undefined = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin"]
  .map((folder) => join(folder, "pgbouncer"))
  .find((path) => existsSync(path));

/** Whether the tests that need PgBouncer are skipped. */
export const isSkipped: boolean = PGBOUNCER === undefined && process.env["WEIR_TEST_INTEROP"] !== "required";
if (isSkipped)
  process.stderr.write("\nSKIPPED: the tests with PgBouncer. Install the package pgbouncer.\n\n");

/** Whether PgBouncer is release 1.24 or newer, which the release tier of .ci/run installs. */
export function isCurrent(): boolean {
  if (PGBOUNCER === undefined) return false;
  const { stdout } = spawnSync(PGBOUNCER, ["--version"], { encoding: "utf8" });
  const [major = 0, minor = 0] = (/\d+\.\d+/.exec(stdout)?.[0] ?? "").split(".").map(Number);
  return major > 1 || minor >= 24;
}

/** A PgBouncer in front of one database. */
export interface PgBouncer extends AsyncDisposable {
  /** The database's URL through the pooler. */
  readonly url: string;
}

/** Starts a PgBouncer for the user and database of `url`, with its default configuration apart from `settings`. */
export async function startPgBouncer(
  url: string,
  settings: Readonly<Record<string, string | number>>,
): Promise<PgBouncer> {
  if (PGBOUNCER === undefined) throw new Error("PgBouncer is not installed.");
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-pgbouncer-");
  stack.defer(remove);
  const write = (name: string, lines: readonly string[]): string => {
    const path = join(folder, name);
    writeFileSync(path, `${lines.join("\n")}\n`);
    chmodSync(path, 0o644);
    return path;
  };
  const target = new URL(url);
  const port = await freePort();
  const all = {
    listen_addr: "127.0.0.1",
    listen_port: port,
    unix_socket_dir: "",
    auth_type: "scram-sha-256",
    auth_file: write("users.txt", [`"${target.username}" "${target.password}"`]),
    ...settings,
  };
  const config = write("pgbouncer.ini", [
    "[databases]",
    `${target.pathname.slice(1)} = host=${target.hostname} port=${target.port}`,
    "[pgbouncer]",
    ...Object.entries(all).map(([name, value]) => `${name} = ${value}`),
  ]);
  const logFile = join(folder, "pgbouncer.log");
  const child = await startChild({
    name: "PgBouncer",
    command: PGBOUNCER,
    args: [config],
    cwd: folder,
    logFile,
    // It does not run as root.
    user: postgresOwner(),
    // Newer versions wait for their clients after SIGTERM.
    graceMs: 1_000,
  });
  stack.defer(() => child.stop());
  await untilReady(child, () => readFileSync(logFile, "utf8").includes("process up"), { timeoutMs: 20_000 });
  const owned = stack.move();
  return {
    url: Object.assign(target, { host: `127.0.0.1:${port}` }).href,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/**
 * Everything that an earlier client has left in the backend. PgBouncer itself sets the first two excluded settings, and
 * PostgreSQL resets the third for every transaction.
 */
export const leftoversIn = (url: string): Promise<unknown[]> =>
  queryOnce(
    url,
    `select name from pg_settings where source = 'session'
      and name not in ('application_name', 'client_encoding', 'transaction_isolation')
    union all select pg_listening_channels() union all select name from pg_prepared_statements
    union all select locktype from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()`,
  );
