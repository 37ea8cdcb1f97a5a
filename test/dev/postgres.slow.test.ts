import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "pg";
import { afterAll, beforeAll, expect, it } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { choosePostgresLocation } from "../../dev/database/location.ts";
import { postgresUrl, startPostgres } from "../../dev/database/postgres.ts";

let dataFolder: string;

beforeAll(() => {
  dataFolder = mkdtempSync(join(tmpdir(), "weir-postgres-"));
  chmodSync(dataFolder, 0o711);
});

afterAll(() => rmSync(dataFolder, { recursive: true, force: true }));

/** Starts PostgreSQL the way `npm start` does, runs one query, stops it and returns the rows. */
async function runQuery(query: string): Promise<unknown[]> {
  const port = await freePort();
  const location = await choosePostgresLocation(dataFolder);
  const logFile = join(dataFolder, "log", "postgres.log");
  const server = await startPostgres({ ...location, port, logFile });
  try {
    const client = new Client(postgresUrl(port, location.password, "weir"));
    await client.connect();
    const { rows } = await client.query<Record<string, unknown>>(query);
    await client.end();
    return rows;
  } finally {
    await server.stop();
  }
}

it("keeps its data if its password is lost", { timeout: 120_000 }, async () => {
  await runQuery("CREATE TABLE kept AS SELECT 1 AS event");
  const file = join(dataFolder, "postgres.json");
  const before = readFileSync(file, "utf8");
  writeFileSync(file, "");
  expect(await runQuery("SELECT event FROM kept")).toEqual([{ event: 1 }]);
  expect(readFileSync(file, "utf8")).not.toBe(before);
  expect(await runQuery("SELECT event FROM kept")).toEqual([{ event: 1 }]);
});

it("starts after a power cut even if another process has reused its id", { timeout: 120_000 }, async () => {
  await runQuery("SELECT 1");
  const { dataDir, user } = await choosePostgresLocation(dataFolder);
  const unrelated = spawn("sleep", ["60"], { ...user });
  try {
    writeFileSync(join(dataDir, "postmaster.pid"), `${String(unrelated.pid)}\n${dataDir}\n`);
    expect(await runQuery("SELECT 2 AS two")).toEqual([{ two: 2 }]);
  } finally {
    unrelated.kill();
  }
});

it("starts once a killed predecessor has been reaped", { timeout: 120_000 }, async () => {
  await runQuery("SELECT 1");
  const { dataDir, user } = await choosePostgresLocation(dataFolder);
  // The child stays a zombie while its parent sleeps.
  const killed = join(dataFolder, "postgres-killed");
  copyFileSync("/bin/sleep", killed);
  const parent = spawn("sh", ["-c", `"${killed}" 0 & echo $!; exec sleep 2`], { ...user });
  const [pid] = (await once(parent.stdout, "data")) as [Buffer];
  writeFileSync(join(dataDir, "postmaster.pid"), `${String(pid).trim()}\n${dataDir}\n`);
  expect(await runQuery("SELECT 2 AS two")).toEqual([{ two: 2 }]);
});

it("does not initialise a folder that contains unknown files", async () => {
  const dataDir = join(dataFolder, "damaged");
  mkdirSync(dataDir);
  writeFileSync(join(dataDir, "base"), "rows");
  const location = await choosePostgresLocation(dataFolder);
  const options = {
    ...location,
    dataDir,
    port: await freePort(),
    logFile: join(dataFolder, "log", "damaged.log"),
  };
  await expect(startPostgres(options)).rejects.toThrow(/^\S+damaged contains files but no PG_VERSION/);
  expect(existsSync(join(dataDir, "base"))).toBe(true);
});

it("does not start on a copy of a running PostgreSQL", async () => {
  const [dataDir, original] = [join(dataFolder, "copy"), join(dataFolder, "original")];
  for (const folder of [dataDir, original]) mkdirSync(folder);
  writeFileSync(join(dataDir, "postmaster.pid"), `${process.pid}\n${original}\n`);
  const location = await choosePostgresLocation(dataFolder);
  const options = {
    ...location,
    dataDir,
    port: await freePort(),
    logFile: join(dataFolder, "log", "copy.log"),
  };
  await expect(startPostgres(options)).rejects.toThrow(
    `${dataDir} was copied from ${original} while PostgreSQL was running there. Stop it and copy again.`,
  );
});
