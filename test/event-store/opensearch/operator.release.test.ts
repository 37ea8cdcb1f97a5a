/** @module-tag kafka */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";

import { checkStore } from "#event-store/diagnose.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { checkShardSize } from "#event-store/opensearch/diagnose-limits.ts";
import { createAliasedIndex, readAliases } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { listEntries } from "#postgres/audit/entries.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { rewind } from "../../support/erasures/fixture.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { createTestDatabase } from "../../support/database.ts";
import { createServiceFolder, startLocalOpenSearch } from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster, type TestCluster } from "../../support/opensearch.ts";

// These tests take snapshots and change the cluster's settings, so they have a node of their own. They run in order.

const stack = new AsyncDisposableStack();
let cluster: TestCluster;
let db: Database;
let fixture: DeliveryFixture;

beforeAll(async () => {
  const { folder, remove } = createServiceFolder("weir-operator-");
  stack.defer(remove);
  const settings = { "path.repo": join(folder, "opensearch-1", "tmp") };
  const { nodes, stop } = await startLocalOpenSearch(folder, { settings });
  stack.defer(stop);
  cluster = stack.use(await createTestCluster({ urls: [nodes[0]!.url] }));
  const { url } = stack.use(await createTestDatabase());
  db = stack.use(openDatabase(url, { settings: USES_OPENSEARCH }));
  await setUpOpenSearch(cluster, db, silentLogger);
  fixture = stack.use(await startDeliveryFixture({ databaseUrl: url, workers: false, env: cluster.env }));
}, 300_000);
afterAll(() => stack.disposeAsync());

function migrate(...flags: readonly string[]): Promise<unknown> {
  const { brokers, databaseUrl, topic, deadLetterTopic } = fixture.weir;
  const env = {
    ...cluster.env,
    WEIR_DATABASE_URL: databaseUrl,
    WEIR_KAFKA_BROKERS: brokers,
    WEIR_TOPIC_EVENTS: topic,
    WEIR_TOPIC_EVENTS_PARTITIONS: "3",
    WEIR_TOPIC_DEAD_LETTERS: deadLetterTopic,
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
  };
  const cli = join(process.env["WEIR_TEST_BUNDLE"]!, "weir.mjs");
  return promisify(execFile)(process.execPath, [cli, "migrate", ...flags], { env });
}

async function unaccounted(): Promise<number> {
  const partitions = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
  return partitions.reduce((sum, each) => sum + Number(each.unaccounted), 0);
}

async function search(): Promise<readonly string[]> {
  const { events } = await fixture.clients.search.searchEvents({});
  return events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();
}

test("the repair of a cluster from a snapshot, as docs/operating/opensearch.md describes it", async () => {
  const worker = await fixture.weir.startWorker();
  const queue = await fixture.pull();
  await queue.publish("in-snapshot");
  const repository = { type: "fs", settings: { location: "snapshots" } };
  await cluster.request({ method: "PUT", path: "/_snapshot/backups", body: repository });
  const snapshot = {
    method: "POST",
    query: { wait_for_completion: true },
    body: { indices: `${cluster.config.indexPrefix}-events-*`, include_global_state: false },
  } as const;
  await cluster.request({ ...snapshot, path: "/_snapshot/backups/first" });
  await queue.publish("later", {
    id: "new-index",
    time: new Date(Date.now() - 80 * 86_400_000).toISOString(),
  });
  await worker.stop();
  await cluster.deleteIndices();

  await expect(migrate()).rejects.toThrow(/lacks indices of this installation.*--accept-loss/);
  expect((await readAliases(cluster)).size).toBe(0);
  expect(await rejectionOf(search())).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });

  await cluster.request({ ...snapshot, path: "/_snapshot/backups/first/_restore" });
  // One index is younger than the snapshot.
  await expect(setUpOpenSearch(cluster, db, silentLogger)).rejects.toThrow(/installation: [^ ,]+\. Check/);
  await migrate("--accept-loss");
  expect([await search(), await unaccounted()]).toEqual([["in-snapshot"], 2]);
  expect(await listEntries(db, { before: undefined, limit: 1 })).toMatchObject([
    { method: "migrate --accept-loss", result: "OK", detail: { indices: [expect.any(String)] } },
  ]);

  await fixture.weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
  await rewind(fixture.clients);
  await expect.poll(unaccounted).toBe(0);
  expect(await search()).toEqual(["in-snapshot", "later", "new-index"]);
  expect(await queue.deliveries()).toHaveLength(3);
}, 180_000);

/** The remedies for the problems that `weir doctor` finds. */
async function remedies(): Promise<readonly (string | undefined)[]> {
  const database = { url: fixture.weir.databaseUrl } as never;
  const findings = await checkStore({ database, opensearch: { cluster: cluster.config } });
  return findings.flatMap((each) => (each.status === "problem" ? [each.remedy] : []));
}

const createIndex = () =>
  createAliasedIndex(cluster, db, { name: `${cluster.config.indexPrefix}-events-2001.01.01-2001.01.01` });
const searchPattern = () => fixture.clients.search.searchEvents({ filter: 'subject = "a*b"' });
const AWARENESS = "cluster.routing.allocation.awareness";

test.each<readonly [string, (shards: number) => object, string, () => Promise<unknown>]>([
  [
    "the limit of shards per node",
    (shards) => ({ "cluster.max_shards_per_node": shards }),
    "raise cluster.max_shards_per_node",
    createIndex,
  ],
  [
    "a rule that needs three copies",
    () => ({
      [`${AWARENESS}.attributes`]: "zone",
      [`${AWARENESS}.force.zone.values`]: "a,b,c",
      [`${AWARENESS}.balance`]: true,
    }),
    "WEIR_OPENSEARCH_REPLICAS=2",
    createIndex,
  ],
  [
    "forbidden queries",
    () => ({ "search.allow_expensive_queries": false }),
    "search.allow_expensive_queries",
    searchPattern,
  ],
])("doctor reports %s, which the cluster does enforce", async (_, settingsFor, remedy, attempt) => {
  const put = (persistent: object) =>
    cluster.request<void>({ method: "PUT", path: "/_cluster/settings", body: { persistent } });
  expect(await remedies()).toEqual([]);
  const settings = settingsFor((await readAliases(cluster)).size);
  await put(settings);
  await using _undo = {
    [Symbol.asyncDispose]: () => put(Object.fromEntries(Object.keys(settings).map((name) => [name, null]))),
  };
  expect(await remedies()).toEqual([expect.stringContaining(remedy)]);
  await expect(attempt()).rejects.toThrow(attempt === searchPattern ? remedy : Error);
});

test("doctor warns of a shard that is heading beyond the limit", async () => {
  const index = `${cluster.config.indexPrefix}-events-*`;
  await cluster.request({ method: "POST", path: `/${index}/_flush` });
  expect(await checkShardSize(cluster, db)).toMatchObject({ status: "ok" });
  expect(await checkShardSize(cluster, db, 1_000)).toMatchObject({
    status: "note",
    remedy: expect.stringMatching(/INDEX_DAYS=[1-9]\d* and WEIR_OPENSEARCH_SHARDS=[1-9]/),
  });
});
