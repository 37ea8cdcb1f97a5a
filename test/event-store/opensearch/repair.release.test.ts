/** @module-tag kafka */
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";

import { checkStore } from "#event-store/diagnose.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { type Request } from "#event-store/opensearch/cluster.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Child } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { createWeirClient, type WeirClient } from "../../../sdk/index.ts";
import { bundledWeir } from "../../support/cli/bundled-weir.ts";
import { runCli } from "../../support/cli/status.ts";
import { createTestDatabase } from "../../support/database.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { ALL_AGREE, auditGroups } from "../../support/event-store/row-groups.ts";
import {
  createServiceFolder,
  type LocalOpenSearchNode,
  startLocalOpenSearch,
} from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { blocksOf } from "../../support/markdown.ts";
import { createTestCluster, type TestCluster } from "../../support/opensearch.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { checkLosses } from "./fixture.ts";

// OpenSearch really loses events here, and the tests follow the repair in docs/operating/opensearch.md. They restart their
// own node, and run in order.

const SLOW = 180_000;
const PATIENT = { timeout: 45_000, interval: 250 };
/** Beside other tests that start their own, a node can take over a minute. */
const NODE_START_MS = 120_000;

const stack = new AsyncDisposableStack();
let folder: string;
let node: LocalOpenSearchNode;
let cluster: TestCluster;
let db: Database;
let fixture: DeliveryFixture;
let client: WeirClient;
let worker: Child;
/** The index that has the tests' events. */
let [alias, index] = ["", ""];

beforeAll(async () => {
  const service = createServiceFolder("weir-repair-");
  stack.defer(service.remove);
  folder = service.folder;
  const settings = {
    "path.repo": join(folder, "opensearch-1", "tmp"),
    // By default, a search notices its timeout only every 200 ms.
    "thread_pool.estimated_time_interval": 0,
  };
  const { nodes, stop } = await startLocalOpenSearch(folder, { settings });
  stack.defer(stop);
  node = nodes[0]!;
  cluster = stack.use(await createTestCluster({ urls: [node.url], shards: 2 }));
  const { url } = stack.use(await createTestDatabase());
  db = stack.use(openDatabase(url, { settings: USES_OPENSEARCH }));
  await setUpOpenSearch(cluster, db, silentLogger);
  fixture = stack.use(await startDeliveryFixture({ databaseUrl: url, workers: false, env: cluster.env }));
  worker = await fixture.weir.startWorker();
  client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  alias = (await listIndices(db.pool))[0]!.name;
  index = (await readAliases(cluster)).get(alias)!;
}, 300_000);
afterAll(() => stack.disposeAsync());

const send = <Body>(method: Request["method"], path: string, body?: object) =>
  cluster.request<Body>({ method, path, ...(body && { body }) });
const check = () => checkLosses(cluster, db);
const TIME = new Date().toISOString();
const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => ({
    id: `${prefix}-${at}`,
    time: TIME,
    datacontenttype: "application/json",
    data: '{"units":2}',
  }));
const sumUnits = () => client.stats({ filter: 'source = "/test-*"', sum: "data.units" });
const blockWith = (text: string): string =>
  blocksOf("docs/operating/opensearch.md").find((block) => block.text.includes(text))!.text;

/** Runs the manual's block of commands that contains this text. */
async function runBlock(text: string): Promise<void> {
  const { baseUrl, group } = fixture.weir;
  const script = `weir() { ${bundledWeir()}; }\n${blockWith(text).replace("weir.persist.v1", group)}`;
  const env = { PATH: process.env["PATH"], WEIR_URL: baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  await promisify(execFile)("sh", ["-ec", script], { cwd: folder, env });
}

/** The details of the findings with this code. */
async function findings(code: string): Promise<readonly string[]> {
  const status = await (await client.admin()).status.getStatus({});
  return status.findings.filter((each) => each.code === code).map(({ detail }) => detail);
}

async function doctor(): Promise<readonly string[]> {
  const database = { url: fixture.weir.databaseUrl } as never;
  const all = await checkStore({ database, opensearch: { cluster: cluster.config } });
  return all.filter(({ status }) => status === "problem").map(({ message }) => message);
}

/** Steps 4 to 7. The worker's own first check must find the loss. Later checks are run from here, which saves a minute. */
async function repair(missing: number): Promise<void> {
  await setUpOpenSearch(cluster, db, silentLogger);
  const port = await freePort();
  const roles = "persist,index,redrive,maintain,relay";
  worker = await fixture.weir.startWorker({ WEIR_WORKER_ROLES: roles, WEIR_WORKERS_PORT: String(port) });
  await expect
    .poll(() => findings("STORED_EVENTS_LOST"), PATIENT)
    .toEqual([expect.stringContaining(`lost ${missing.toLocaleString("en")} stored events from ${alias}.`)]);
  await expect
    .poll(async () => (await fetch(`http://127.0.0.1:${port}/metrics`)).text())
    .toMatch(/^weir_losses_unacknowledged\{.*\} 1$/m);
  expect(await sumUnits()).toMatchObject({ complete: false, mayBeLost: true });

  await runBlock("consumers restart");
  await expect.poll(check, PATIENT).toEqual({});
  const duringRebuild = await sumUnits();
  expect(await runCli(fixture.weir, "audit")).toMatchObject({ code: 0 });
  await expect.poll(() => auditGroups(fixture.clients), PATIENT).toEqual(ALL_AGREE);
  // Each event has a delivery, which PostgreSQL has kept.
  const { rowCount } = await db.pool.query("select distinct source, event_id from delivery.delivery");
  const sum = String(2 * rowCount!);
  expect([duringRebuild, await sumUnits()]).toMatchObject([{ sum }, { sum, complete: true }]);
  expect([await findings("STORED_EVENTS_LOST"), await findings("INDICES_UNUSABLE")]).toEqual([[], []]);
  await worker.stop();
  worker = await fixture.weir.startWorker();
}

test(
  "the repair after an older snapshot fails no delivery, and keeps the order for a consumer that pulls",
  async () => {
    const { clients, weir } = fixture;
    const [queue, idle] = [await fixture.pull({}, { ordered: true }), await fixture.pull()];
    await clients.subscriptions.pauseSubscription({ name: idle.name });
    await clients.tenants.createTenantToken({ parent: "tenants/acme" });
    const ofTenant = { name: "tenants/acme/subscriptions/queue" };
    await runCli(weir, "subscriptions", "create", "queue", "--pull", "--tenant", "acme");
    const stateOf = async (name: string) =>
      /"state":"\w*?([A-Z]+)"/.exec((await runCli(weir, "subscriptions", "get", name, "--json")).stdout)?.[1];

    const events = numbered("order", 30);
    await queue.publish(...events.slice(0, 10));
    await send("PUT", "/_snapshot/backups", { type: "fs", settings: { location: "snapshots" } });
    const snapshot = { indices: index, include_global_state: false };
    await send("POST", "/_snapshot/backups/first?wait_for_completion=true", snapshot);
    await queue.publish(...events.slice(10, 20));
    await send("POST", `/${index}/_close`);
    await send("POST", "/_snapshot/backups/first/_restore?wait_for_completion=true", snapshot);
    await queue.publish(...events.slice(20));

    await runBlock("subscriptions pause");
    expect(await stateOf(ofTenant.name)).toBe("PAUSED");
    const handled: string[] = [];
    const stopping = new AbortController();
    const consuming = client.consume(queue.name, (event) => void handled.push(event.id), {
      signal: stopping.signal,
    });
    await worker.stop();
    await repair(10);
    expect(handled).toEqual([]);
    await runBlock("subscriptions resume");

    await expect.poll(() => handled, PATIENT).toEqual(events.map(({ id }) => id));
    await queue.until("order-29", "DELIVERED");
    stopping.abort();
    await consuming;
    expect((await queue.deliveries()).map(({ attemptCount }) => attemptCount)).toEqual(events.map(() => 1));
    expect([await stateOf(ofTenant.name), await stateOf(idle.name)]).toEqual(["ACTIVE", "PAUSED"]);
  },
  SLOW,
);

test(
  "a crash under load loses nothing, and nothing is reported",
  async () => {
    const queue = await fixture.pull();
    await queue.publish(...numbered("before-crash", 20));
    const publishing = queue.publish(...numbered("during-crash", 2_000)).catch(() => {});
    expect(await check()).toEqual({});
    await node.kill();
    await expect(check()).rejects.toThrow("OpenSearch");
    await node.start();
    expect(await check()).toEqual({});
    await publishing;
    await expect
      .poll(() => queue.publish(...numbered("after-crash", 1)).then(() => true), PATIENT)
      .toBe(true);
    expect([await check(), await doctor()]).toEqual([{}, []]);
  },
  SLOW,
);

test(
  "a crash with an asynchronous translog loses events between two checks, and that is reported",
  async () => {
    const queue = await fixture.pull();
    await expect
      .poll(async () => (await runCli(fixture.weir, "consumers", "list", "--json")).stdout)
      .toMatch(/"lag":"?0\b/);
    await send("PUT", `/${index}/_settings`, {
      "translog.durability": "async",
      "translog.sync_interval": "1h",
    });
    expect(await doctor()).toEqual([expect.stringMatching(`can lose or hide events: ${index}`)]);
    expect(await findings("INDICES_UNUSABLE")).toEqual([
      expect.stringContaining("index.translog.durability"),
    ]);
    await queue.publish(...numbered("unsynced", 10));
    await worker.stop();
    await node.kill();
    await node.start();
    await send("PUT", `/${index}/_settings`, { "translog.durability": "request" });
    await repair(10);
  },
  SLOW,
);

test(
  "a lost shard is named, and the manual's step replaces it",
  async () => {
    await worker.stop();
    await send("POST", `/${index}/_refresh`);
    const { count } = await send<{ count: number }>("GET", `/${index}/_count?preference=_shards:0`);
    const [{ uuid }] = await send<[{ uuid: string }]>("GET", `/_cat/indices/${index}?format=json`);
    const [{ name }] = await send<[{ name: string }]>("GET", "/_cat/nodes?format=json");
    await node.kill();
    rmSync(join(folder, "opensearch-1/data/nodes/0/indices", uuid, "0"), { recursive: true });
    // It resolves only when no primary shard is missing.
    const starting = node.start();
    await expect
      .poll(() => send("GET", "/_cluster/health").catch(() => ({})), { ...PATIENT, timeout: NODE_START_MS })
      .toMatchObject({ status: "red", unassigned_shards: 1, initializing_shards: 0 });

    const missing = `A primary shard of OpenSearch is missing from these indices: ${index}.`;
    expect(await doctor()).toContain(missing);
    expect(await check()).toEqual({});
    const said: string[] = [];
    const say = (text: string): void => void said.push(text);
    await setUpOpenSearch(cluster, db, { ...silentLogger, info: say, warn: say }, { acceptLoss: true });
    expect(said).toEqual([expect.stringContaining(missing)]);

    const reroute = blockWith("allocate_empty_primary").replace("INDEX", index).replace("NODE", name);
    await send("POST", "/_cluster/reroute", JSON.parse(reroute) as object);
    await starting;
    await send("GET", "/_cluster/health?wait_for_status=green");
    await repair(count);
  },
  SLOW,
);

test(
  "an index that is deleted and created again is filled from Kafka",
  async () => {
    await worker.stop();
    await send("POST", `/${index}/_refresh`);
    const { count } = await send<{ count: number }>("GET", `/${index}/_count`);
    await send("DELETE", `/${index}`);
    await setUpOpenSearch(cluster, db, silentLogger, { acceptLoss: true });
    await repair(count);
    // Weir may have added an alert of its own.
    expect((await send<{ count: number }>("GET", `/${alias}/_count`)).count).toBeGreaterThanOrEqual(count);
  },
  SLOW,
);

test(
  "the cluster's own search timeout is a QUERY_TIMEOUT, and does not stop the check",
  async () => {
    await send("PUT", "/_cluster/settings", { persistent: { "search.default_search_timeout": "1ms" } });
    const reasons = new Set<unknown>();
    for (let round = 0; round < 30; round++) {
      const filter = `id = "*${round}*${round % 7}*" OR source = "*${round}*"`;
      const search = fixture.clients.search.searchEvents({ filter, pageSize: 500 });
      await search.catch(async () => reasons.add((await rejectionOf(search)).reason));
    }
    expect([...reasons]).toEqual(["QUERY_TIMEOUT"]);
    await db.pool.query("update events.opensearch_index set count_adjustment = count_adjustment - 1");
    expect(await check()).toEqual({});
  },
  SLOW,
);
