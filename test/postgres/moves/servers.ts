import { randomBytes } from "node:crypto";
import { chownSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { postgresOwner } from "../../../dev/database/owner.ts";
import { postgresUrl, startPostgres } from "../../../dev/database/postgres.ts";
import { type Child } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { runTool } from "../../../dev/process/tool.ts";
import { createServiceFolder, NOT_DURABLE } from "../../support/local-services.ts";
import { findProgram } from "../../support/programs/find.ts";

/** A PostgreSQL server that is initialised, but runs only between `start` and `stop`. */
export interface Server extends AsyncDisposable {
  /** The folder of its programs. */
  readonly bin: string;
  readonly dataDir: string;
  /** The superuser URL of one of its databases. */
  urlOf(database: string): string;
  start(): Promise<void>;
  stop(): Promise<void>;
}

/** The superuser's password on every server, since pg_upgrade carries it over. */
export const PASSWORD: string = randomBytes(16).toString("hex");

/** The folder of a complete PostgreSQL installation, or undefined if the machine has none of that version. */
export function findPostgres(version: 16 | 18): string | undefined {
  const variable = `WEIR_TEST_POSTGRES_${version}`;
  const folder = process.env[variable] ?? `$${variable}`;
  return findProgram("--version", [join(folder, "bin", "pg_upgrade")]) && folder;
}

/** Initialises a server that can publish by logical replication. `options` go to initdb. */
export async function createServer(binaries: string, ...options: readonly string[]): Promise<Server> {
  const { folder, remove } = createServiceFolder("weir-move-");
  const user = postgresOwner();
  const [bin, dataDir, passwordFile] = [
    join(binaries, "bin"),
    join(folder, "data"),
    join(folder, "password"),
  ];
  mkdirSync(dataDir, { mode: 0o700 });
  writeFileSync(passwordFile, PASSWORD, { mode: 0o600 });
  if (user !== undefined) for (const path of [dataDir, passwordFile]) chownSync(path, user.uid, user.gid);
  const login = ["--username=weir", `--pwfile=${passwordFile}`, "--auth=scram-sha-256"];
  await runTool(
    join(bin, "initdb"),
    ["--no-sync", "--encoding=UTF8", "--locale=C", ...login, ...options, dataDir],
    {
      failure: "PostgreSQL could not be initialised",
      user,
      cwd: dataDir,
    },
  );
  const port = await freePort();
  // By default, replication waits five seconds before it starts another worker for a table.
  const settings = { ...NOT_DURABLE, wal_level: "logical", wal_retrieve_retry_interval: "100ms" };
  const logFile = join(folder, "postgres.log");
  let child: Child | undefined;
  const stop = async (): Promise<void> => await child?.stop();
  return {
    bin,
    dataDir,
    urlOf: (database) => postgresUrl(port, PASSWORD, database),
    async start() {
      child = await startPostgres({ binaries, dataDir, logFile, port, password: PASSWORD, user, settings });
    },
    stop,
    [Symbol.asyncDispose]: () => stop().finally(remove),
  };
}
