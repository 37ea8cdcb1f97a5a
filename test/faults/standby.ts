import { writeFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { type Child } from "../../dev/process/child.ts";
import { type PostgresOptions, postgresUrl, startPostgres } from "../../dev/database/postgres.ts";
import { freePort } from "../../dev/process/ports.ts";
import { runTool } from "../../dev/process/tool.ts";
import { freeze, poll } from "../support/kills.ts";
import { queryOnce } from "../support/postgres/query.ts";

/** A PostgreSQL with a synchronous standby. The primary is always on the same port, as if behind a virtual address. */
export interface ReplicatedPostgres extends AsyncDisposable {
  /** Kills the primary, and restarts it on its own data. */
  restart(): Promise<void>;
  /** Freezes the standby for a while, so that every commit waits. */
  stall(ms: number): Promise<void>;
  /**
   * Keeps what the primary commits from the standby for a while, and then kills the primary and deletes its data. Promotes the
   * standby, and gives it a standby of its own.
   */
  failOver(ms: number): Promise<void>;
}

/** Starts the two servers. `options` are those of the primary. */
export async function startReplicatedPostgres(options: PostgresOptions): Promise<ReplicatedPostgres> {
  const standbyPort = await freePort();
  const primaryUrl = postgresUrl(options.port, options.password, "postgres");
  const standbyUrl = postgresUrl(standbyPort, options.password, "postgres");
  const settings = {
    synchronous_standby_names: "*",
    primary_conninfo: primaryUrl,
    wal_retrieve_retry_interval: "100ms",
    wal_keep_size: "128MB",
    // Recycled segments would be most of each copy.
    wal_recycle: "off",
    ...options.settings,
  };
  let [primaryDir, standbyDir] = [options.dataDir, `${options.dataDir}-2`];
  let primary: Child | undefined;
  let standby: Child | undefined;
  const start = (dataDir: string, port: number): Promise<Child> =>
    startPostgres({ ...options, settings, dataDir, port, logFile: `${dataDir}.log` });
  const pidIn = (url: string, view: string): Promise<number> =>
    poll(
      `a row in ${view}`,
      async () => (await queryOnce<{ pid: number }>(url, `select pid from ${view}`))[0]?.pid,
    );
  const untilStreaming = (): Promise<number> =>
    pidIn(primaryUrl, "pg_stat_replication where state = 'streaming'");

  /** The bundled PostgreSQL has no pg_basebackup or pg_rewind, but a copy of a cleanly stopped server is a valid base backup. */
  async function startBothFrom(source: Child): Promise<void> {
    await source.stop();
    await runTool("cp", ["-a", primaryDir, standbyDir], {
      failure: "The standby's data could not be copied",
    });
    await writeFile(join(standbyDir, "standby.signal"), "");
    primary = await start(primaryDir, options.port);
    standby = await start(standbyDir, standbyPort);
    await untilStreaming();
  }

  async function killPrimary(): Promise<void> {
    primary!.kill();
    await primary!.exited;
  }

  await startBothFrom(await start(primaryDir, options.port));
  return {
    async restart() {
      await killPrimary();
      primary = await start(primaryDir, options.port);
      await untilStreaming();
    },
    stall: async (ms) => freeze(await pidIn(standbyUrl, "pg_stat_wal_receiver"), ms),
    async failOver(ms) {
      // A frozen standby would still find the last commits in its socket's buffer.
      const sender = await untilStreaming();
      process.kill(sender, "SIGSTOP");
      await sleep(ms);
      await killPrimary();
      process.kill(sender, "SIGKILL");
      await queryOnce(standbyUrl, "select pg_promote(wait_seconds => 120)");
      await rm(primaryDir, { recursive: true, maxRetries: 5 });
      [primaryDir, standbyDir] = [standbyDir, primaryDir];
      await startBothFrom(standby!);
    },
    async [Symbol.asyncDispose]() {
      await primary?.stop();
      await standby?.stop();
    },
  };
}
