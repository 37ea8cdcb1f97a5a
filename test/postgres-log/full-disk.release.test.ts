import { execFileSync, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, statfsSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type ConnectError } from "@connectrpc/connect";
import { expect, test, type TestContext } from "vitest";

import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { loadConfig } from "#runtime/config.ts";

import { prepare } from "../../workers/prepare.ts";
import { GREEN, soon } from "../support/cli/faults.ts";
import { readStatus } from "../support/cli/status.ts";
import { diagnose } from "../support/postgres/diagnose.ts";
import { queryOnce } from "../support/postgres/owned-database.ts";
import { createClients } from "../support/server/clients.ts";
import { auditClean } from "../support/server/cluster.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir } from "../support/weir.ts";

const FULL = "a full disk";
const TIMEOUT_MS = 150_000;

/** Starts `weir serve` on a PostgreSQL that has one of its folders on a small file system. */
async function startOnSmallDisk({ skip }: TestContext, moved: "postgres" | "postgres/pg_wal") {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-full-disk-");
  stack.defer(remove);
  const disk = join(folder, "disk");
  mkdirSync(disk);
  const mounted = spawnSync("mount", ["-t", "tmpfs", "-o", "size=128m,mode=755", "tmpfs", disk]);
  skip(mounted.status !== 0, "It needs the right to mount a tmpfs.");
  stack.defer(() => void execFileSync("umount", ["--lazy", disk]));
  const postgres = await startLocalPostgres(folder);
  stack.defer(postgres.stop);
  await postgres.stop();
  execFileSync("mv", [join(folder, moved), join(disk, "files")]);
  symlinkSync(join(disk, "files"), join(folder, moved));
  await postgres.start();

  const url = postgres.urlOf("weir");
  // It keeps old WAL files from being reused.
  await queryOnce(url, "select pg_create_physical_replication_slot('abandoned', true)");
  const env = { WEIR_PUBLISH_TIMEOUT: "2s" };
  const weir = stack.use(await startWeir({ eventLog: "postgres", databaseUrl: url, serve: true, env }));
  const clients = createClients(weir.baseUrl, await weir.token());
  const acknowledged: string[] = [];

  /** Publishes ten events, and returns the messages of those that failed. */
  async function publish(): Promise<string> {
    const errors = Array.from({ length: 10 }, async () => {
      const event = toMessage(sketch({ subject: randomBytes(200).toString("hex") }));
      return clients.ingest.createEvent({ event }).then(
        () => void acknowledged.push(event.id),
        ({ rawMessage }: ConnectError) => rawMessage,
      );
    });
    return (await Promise.all(errors)).join("");
  }

  await expect.poll(publish, soon).toBe("");
  await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
  const owned = stack.move();
  return {
    postgres,
    url,
    weir,
    clients,
    publish,
    readyz: async () => (await fetch(`${weir.baseUrl}/readyz`)).text(),
    fill() {
      const { bavail, bsize } = statfsSync(disk);
      const write = () => writeFileSync(join(disk, "other"), Buffer.alloc((bavail + 1_000) * bsize));
      expect(write).toThrow("ENOSPC");
    },
    free: () => rmSync(join(disk, "other")),
    enlarge: () => execFileSync("mount", ["-o", "remount,size=256m", disk]),
    /** Uses up the WAL while events arrive, until the server has stopped and cannot start. */
    async exhaustWal() {
      const step = async (): Promise<string> => {
        await Promise.allSettled([publish(), queryOnce(url, "select pg_switch_wal()")]);
        return readFileSync(join(folder, "postgres.log"), "utf8");
      };
      await expect
        .poll(step, soon)
        .toMatch(/PANIC: .*No space left on device[^]*database system is shut down/);
      await expect(postgres.start()).rejects.toThrow("No space left on device");
    },
    async expectRecovery() {
      await expect.poll(publish, soon).toBe("");
      await expect.poll(() => readStatus(weir), soon).toEqual(GREEN);
      await expect.poll(() => auditClean(clients), soon).toMatchObject({ skipped: 0n });
      const ids = (await clients.search.searchEvents({ pageSize: 1_000 })).events.map(
        ({ cloudEvent }) => cloudEvent!.id,
      );
      expect(ids.filter((id) => acknowledged.includes(id)).toSorted()).toEqual(acknowledged.toSorted());
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** What `weir migrate` prints, without its minute of waiting. */
async function migrate(databaseUrl: string): Promise<string> {
  const config = loadConfig(LOG_SETTINGS, { WEIR_DATABASE_URL: databaseUrl });
  await using eventLog = await openEventLog(config, silentLogger);
  return (await prepare({ databaseUrl, eventLog, logKind: "postgres", waitMs: 0, log: silentLogger })).join();
}

test(
  "if tables cannot grow, everything names the disk, and Weir resumes once there is space",
  { timeout: TIMEOUT_MS },
  async (context) => {
    await using small = await startOnSmallDisk(context, "postgres");
    const { weir, url, postgres } = small;
    const unmigrated = postgres.urlOf("postgres");
    // A fresh WAL file has room for the rest of the test.
    await queryOnce(unmigrated, "select pg_switch_wal(); checkpoint");
    small.fill();

    await expect.poll(small.publish, soon).toMatch(/^Nothing was published: .*a full disk/);
    await expect.poll(small.readyz, soon).toContain(`"problem":"PostgreSQL has ${FULL}`);
    expect((await readStatus(weir)).problems["postgresql"]).toContain(FULL);
    expect(JSON.stringify(weir.log())).toContain(FULL);
    expect((await diagnose(url))["PostgreSQL disk"]).toMatchObject({
      status: "problem",
      message: expect.stringContaining(FULL) as string,
    });
    expect(await migrate(unmigrated)).toMatch(/^PostgreSQL has a full disk/);
    expect((await small.clients.search.searchEvents({})).events).not.toHaveLength(0);

    small.free();
    await small.expectRecovery();
    expect(await migrate(unmigrated)).toBe("");
  },
);

test(
  "if the WAL cannot grow either, the disk is still named after PostgreSQL has stopped",
  { timeout: TIMEOUT_MS },
  async (context) => {
    await using small = await startOnSmallDisk(context, "postgres");
    const { weir, url, postgres } = small;
    await queryOnce(url, "select pg_switch_wal(); checkpoint");
    small.fill();
    await expect.poll(small.publish, soon).toContain(FULL);
    await small.exhaustWal();

    await expect.poll(small.publish, soon).toContain(`last reported ${FULL}`);
    await expect.poll(small.readyz, soon).toContain(`last reported ${FULL}`);
    expect(await small.readyz()).not.toContain("127.0.0.1");
    expect((await readStatus(weir)).problems["postgresql"]).toContain(FULL);
    expect((await diagnose(url))["PostgreSQL connection"]).toHaveProperty(
      "remedy",
      expect.stringContaining(FULL),
    );
    expect(await migrate(url)).toContain(FULL);

    small.enlarge();
    await postgres.start();
    await small.expectRecovery();
  },
);

test(
  "if the WAL's own disk fills while events arrive, no acknowledged event is lost",
  { timeout: TIMEOUT_MS },
  async (context) => {
    await using small = await startOnSmallDisk(context, "postgres/pg_wal");
    await small.exhaustWal();

    small.enlarge();
    await small.postgres.start();
    await small.expectRecovery();
    await queryOnce(small.url, "select pg_drop_replication_slot('abandoned'); checkpoint");
    const kept = "select name from pg_ls_waldir() where name < pg_walfile_name(pg_current_wal_lsn())";
    expect(await queryOnce(small.url, kept)).toEqual([]);
  },
);
