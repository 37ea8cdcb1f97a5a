/** @module-tag kafka */
import { expect, onTestFinished, test } from "vitest";

import { checkStore } from "#event-store/diagnose.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { addIndex, beginRemoval, listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { createOpenSearchMaintenance } from "#event-store/opensearch/index.ts";
import { dayOf, indexOfDay, parseIndexName } from "#event-store/opensearch/index-ranges.ts";
import { finishRemovals, readAliases } from "#event-store/opensearch/indices.ts";
import { indexDefinition } from "#event-store/opensearch/mapping.ts";
import { readClusterIndices } from "#event-store/opensearch/marks.ts";
import { setUpOpenSearch, type SetUpOptions } from "#event-store/opensearch/setup.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster, type TestCluster } from "../../support/opensearch.ts";
import { startWeir } from "../../support/weir.ts";
import { makeDistinct } from "./fixture.ts";

const OLD = "2020-01-01T00:00:00Z";
const FLAG = "migrate --take-over";
const { signal } = new AbortController();

async function openPrefix(indexDays?: number): Promise<TestCluster> {
  const cluster = await createTestCluster({ indexDays });
  onTestFinished(() => cluster[Symbol.asyncDispose]());
  return cluster;
}

/** A new database that is given the cluster's prefix. */
async function install(cluster: TestCluster) {
  const stack = new AsyncDisposableStack();
  onTestFinished(() => stack.disposeAsync());
  const { url } = stack.use(await createTestDatabase());
  const db = stack.use(openDatabase(url, { settings: USES_OPENSEARCH }));
  await makeDistinct(db);
  const telemetry = createTelemetry(silentLogger);
  const maintenance = createOpenSearchMaintenance({ cluster, db, telemetry, log: silentLogger });
  return {
    url,
    db,
    maintenance,
    migrate: (options?: SetUpOptions) => setUpOpenSearch(cluster, db, silentLogger, options),
    write: (time: string) =>
      createOpenSearchWriter(cluster, db).write([
        { events: [sketchEvent({ offset: 0n, time })], logSince: "-infinity" },
      ]),
    runTask: (name: string) => maintenance.tasks.find((task) => task.name === name)!.run(new Date(), signal),
    owners: async () => new Set((await readClusterIndices(cluster, db.pool)).map(({ owner }) => owner)),
  };
}

/** Creates an index as Weir 0.3 does. */
async function createUnmarked(cluster: TestCluster, day: string) {
  const name = `${cluster.config.indexPrefix}-events-${day}-${day}`;
  const body = { ...indexDefinition(cluster.config), aliases: { [name]: { is_write_index: true } } };
  await cluster.request({ method: "PUT", path: `/${name}-0a0a0a0a`, body });
  return parseIndexName(cluster.config.indexPrefix, name)!;
}

test("a second database is stopped before either has an event", async () => {
  const cluster = await openPrefix();
  const [production, staging] = [await install(cluster), await install(cluster)];
  await production.migrate();
  await expect(staging.migrate()).rejects.toThrow(FLAG);
  await expect(staging.write(new Date().toISOString())).rejects.toThrow(FLAG);
  await expect(staging.write(OLD)).rejects.toThrow(FLAG);
  expect(await listIndices(staging.db.pool)).toEqual([]);
  expect(await production.owners()).toEqual(new Set(["own"]));
});

test("an installation whose indices were taken over neither starts nor deletes them", async () => {
  const cluster = await openPrefix();
  const [former, successor] = [await install(cluster), await install(cluster)];
  await former.migrate();
  await former.write(OLD);
  const aliases = await readAliases(cluster);
  await successor.migrate({ takeOver: true });
  expect(await listIndices(successor.db.pool)).toHaveLength(aliases.size);
  await successor.migrate();

  await expect(former.migrate()).rejects.toThrow(FLAG);
  await expect(startWeir({ databaseUrl: former.url, env: cluster.env })).rejects.toThrow(FLAG);
  expect(
    await checkStore({ database: { url: former.url } as never, opensearch: { cluster: cluster.config } }),
  ).toContainEqual(expect.objectContaining({ status: "problem", remedy: expect.stringContaining(FLAG) }));

  const [period] = await former.maintenance.listExpired(new Date("2025-01-01"));
  const removal = { drop: true, preserve: async () => {}, catchUp: async () => {} };
  await expect(former.maintenance.remove(period!, removal, signal)).rejects.toThrow(FLAG);
  // A removal that had begun before.
  const [oldest] = await listIndices(former.db.pool);
  await transaction(former.db, (tx) =>
    beginRemoval(tx, { ...oldest!, index: aliases.get(oldest!.name)!, drop: true }),
  );
  await finishRemovals(cluster, former.db);
  expect(await readAliases(cluster)).toEqual(aliases);

  await successor.maintenance.remove(period!, removal, signal);
  expect((await readAliases(cluster)).size).toBe(aliases.size - 1);
});

test("an index of Weir 0.3 is marked if the database lists it, and is otherwise not adopted", async () => {
  const cluster = await openPrefix();
  const { db, migrate, owners, write } = await install(cluster);
  await migrate();
  await addIndex(db.pool, await createUnmarked(cluster, "2020.02.02"));
  expect(await owners()).toContain("unmarked");
  await migrate();
  expect(await owners()).toEqual(new Set(["own"]));

  await createUnmarked(cluster, "2020.01.01");
  expect(await owners()).toEqual(new Set(["own", "unknown"]));
  await expect(migrate()).rejects.toThrow(/may belong.*2020\.01\.01.*--take-over/);
  await expect(write(OLD)).rejects.toThrow(FLAG);
  await migrate({ takeOver: true });
  expect(await owners()).toEqual(new Set(["own"]));
});

test("a restored database adopts its own newer indices", async () => {
  const cluster = await openPrefix();
  const { db, migrate, write } = await install(cluster);
  const names = async () => (await listIndices(db.pool)).map(({ name }) => name);
  await migrate();
  await write(OLD);
  const all = await names();
  await db.pool.query("delete from events.opensearch_index");
  await write(OLD);
  expect(await names()).toEqual([all[0]]);
  await migrate();
  expect(await names()).toEqual(all);
});

test("maintenance creates the next index before its first event", async () => {
  const cluster = await openPrefix(1);
  const { db, runTask } = await install(cluster);
  const tomorrow = dayOf(BigInt(Date.now()) * 1_000n) + 1;
  await runTask("creating the next index");
  const next = indexOfDay(await listIndices(db.pool), tomorrow);
  expect([...(await readAliases(cluster)).keys()]).toContain(next!.name);
});
