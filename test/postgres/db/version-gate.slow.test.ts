import pg from "pg";
import { expect, it, vi } from "vitest";

import { FEATURE_LEVEL, findOlderProcesses, MINIMUM } from "#postgres/db/version-gate.ts";
import { raiseMinimumVersion } from "#postgres/schema/minimum-version.ts";

import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

// test/upgrade/rolling.suite.ts has the same with real processes of earlier releases.

const suite = useDatabase();
const other = useDatabase();

/** A session that is not set up by this code. Without a level, it is like one of Weir 0.3. */
async function connect(url: string, name: string, level?: number) {
  const client = new pg.Client({ connectionString: url, application_name: name });
  await client.connect();
  if (level !== undefined)
    await client.query("select pg_advisory_lock_shared(hashtext('weir.feature_level'), $1)", [level]);
  const { rows } = await client.query<{ pid: number }>("select pg_backend_pid() as pid");
  return { pid: rows[0]!.pid, [Symbol.asyncDispose]: () => client.end() };
}

it("names the servers and workers below the level, once each, until they are gone", async () => {
  {
    await using worker = await connect(suite.url, "weir workers");
    await using same = await connect(suite.url, "weir workers deliver");
    await using server = await connect(suite.url, "weir server admin", 0);
    expect(await findOlderProcesses(suite.db.pool)).toEqual([
      `a server at 127.0.0.1 (backend pid ${server.pid})`,
      `a worker at 127.0.0.1 (backend pid ${Math.min(worker.pid, same.pid)})`,
    ]);
  }
  await expect.poll(() => findOlderProcesses(suite.db.pool)).toEqual([]);
});

it("has the minimum version that the migrations record", async () => {
  const { rows } = await suite.db.pool.query(
    "select version, feature_level as level from migration.minimum_version",
  );
  expect(rows).toEqual([MINIMUM]);
});

it("lets no session below the minimum version advance a checkpoint, even without storing an event", async () => {
  await suite.db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, owner, epoch, next_offset, high_water)
    values ('g', 't', 0, 'o', 1, 1, 1)`,
  );
  const advance = (level: number | "") =>
    queryOnce(
      suite.url,
      `set weir.feature_level = '${level}'; update consumer.checkpoint set records = records + 1`,
    );
  for (const level of ["", MINIMUM.level - 1] as const)
    await expect(advance(level)).rejects.toThrow(`needs Weir ${MINIMUM.version} or newer`);
  await advance(MINIMUM.level);
});

it("names a process of the minimum version, and none of this version", async () => {
  await using _server = await connect(suite.url, "weir server", FEATURE_LEVEL);
  expect(await findOlderProcesses(suite.db.pool)).toEqual([]);
  await using _worker = await connect(suite.url, "weir workers", MINIMUM.level);
  expect(await findOlderProcesses(suite.db.pool)).toHaveLength(1);
});

it("ignores newer processes, commands and other databases", async () => {
  await using _newer = await connect(suite.url, "weir server", 1_000);
  await using _command = await connect(suite.url, "weir migrate");
  await using _elsewhere = await connect(other.url, "weir workers");
  expect(await findOlderProcesses(suite.db.pool)).toEqual([]);
});

it("ignores this version's sessions while they start, run parallel queries and end", async () => {
  const settings = { debug_parallel_query: "on" };
  const work = async (): Promise<void> => {
    for (let round = 0; round < 10; round++) {
      await using db = openDatabase(suite.url, { applicationName: "weir server", settings });
      await db.pool.query("select pg_sleep(0.02)");
    }
  };
  const state = { isDone: false };
  const working = work().finally(() => (state.isDone = true));
  const found: string[] = [];
  while (!state.isDone) found.push(...(await findOlderProcesses(suite.db.pool)));
  await working;
  expect(found).toEqual([]);
});

it("tells the processes of another role apart, though not their address", async () => {
  await using owned = await createOwnedDatabase();
  await using db = openDatabase(owned.url);
  await using current = openDatabase(owned.superuserUrl, { applicationName: "weir server" });
  await current.pool.query("select");
  await using worker = await connect(owned.superuserUrl, "weir workers");
  expect(await findOlderProcesses(db.pool)).toEqual([`a worker (backend pid ${worker.pid})`]);
});

it("raises the minimum version only a minute after the last older process was seen", async () => {
  const readVersion = async () =>
    (await other.db.pool.query("select version from migration.minimum_version")).rows[0].version;
  {
    await using _worker = await connect(other.url, "weir workers", MINIMUM.level);
    expect(await raiseMinimumVersion(other.db)).toBe(false);
    expect(await readVersion()).toBe(MINIMUM.version);
  }
  await expect.poll(() => findOlderProcesses(other.db.pool)).toEqual([]);
  expect(await raiseMinimumVersion(other.db)).toBe(false);
  const later = performance.now() + 60_000;
  using _clock = vi.spyOn(performance, "now").mockReturnValue(later);
  expect(await raiseMinimumVersion(other.db)).toBe(true);
  expect(await readVersion()).toBe("0.15.0");
});
