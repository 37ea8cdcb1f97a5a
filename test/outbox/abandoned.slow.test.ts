import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import pg from "pg";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";

import { type Child } from "../../dev/process/child.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { readRows, readStatus, runCli } from "../support/cli/status.ts";
import { runOnce } from "../support/database.ts";
import { type Application, createApplication, record } from "../support/outbox/application.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// The tests set times back in the database instead of waiting for a minute.

const SOON = { timeout: 30_000, interval: 100 };
const SHOP = "outboxes/shop";

const stack = new AsyncDisposableStack();
let weir: Weir;
let shop: Application;
let other: Application;
let workers: Child[] = [];
beforeAll(async () => {
  shop = stack.use(await createApplication());
  other = stack.use(await createApplication());
  weir = stack.use(await startWeir({ eventLog: "postgres" }));
});
afterEach(async () => {
  await stopWorkers();
  await sql("delete from admin.relayed_outbox");
});
afterAll(() => stack.disposeAsync());

const sql = (text: string) => queryOnce(weir.databaseUrl, text);
const databaseOf = (url: string): string => new URL(url).pathname.slice(1);
const letMinutePass = () => sql("update admin.relayed_outbox set relayed_at = relayed_at - interval '61 s'");
const findProblem = async (name = SHOP): Promise<string | undefined> =>
  (await readStatus(weir)).problems[name];

/** Starts a worker with one outbox, and waits until Weir knows that it relays. */
async function startRelay(id: string, url: string): Promise<void> {
  const worker = await weir.startWorker({ WEIR_WORKER_ROLES: "relay", WEIR_OUTBOXES: `${id}=${url}` });
  workers.push(worker);
  const noted = `select from admin.relayed_outbox where worker like '%/${worker.pid}/%'`;
  await expect.poll(() => sql(noted), SOON).toHaveLength(1);
}

async function stopWorkers(): Promise<void> {
  await Promise.all(workers.map((worker) => worker.stop()));
  workers = [];
}

async function relayOnce(id: string, url: string): Promise<void> {
  await startRelay(id, url);
  await stopWorkers();
}

test("an outbox that has left the settings is a problem from a minute after its last relay until it is relayed again", async () => {
  await relayOnce("shop", shop.relayUrl);
  await record(shop.app, { id: "waits" });
  expect(await findProblem()).toBeUndefined();

  await letMinutePass();
  expect(await findProblem()).toMatch(/not being relayed[^]*WEIR_OUTBOXES[^]*outbox forget shop/);
  const { stdout } = await runCli(weir, "outbox", "list");
  expect(stdout).toMatch(/outboxes\/shop +unavailable/);
  expect(stdout).toContain(databaseOf(shop.relayUrl));
  expect(stdout).not.toContain(new URL(shop.relayUrl).username);

  // The server's list still lacks it.
  await startRelay("shop", shop.relayUrl);
  expect(await findProblem()).toBeUndefined();
});

test("`weir outbox forget` ends the problem, and leaves the entries", async () => {
  await relayOnce("shop", shop.relayUrl);
  await record(shop.app, { id: "stays" });
  await letMinutePass();
  expect(await runCli(weir, "outbox", "forget", "shop")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(databaseOf(shop.relayUrl)),
  });
  expect(await findProblem()).toBeUndefined();
  expect(await shop.count("outbox")).toBeGreaterThan(0);
  expect(await runCli(weir, "outbox", "forget", "shop")).toMatchObject({ code: 1 });
});

test("it is only a warning while a worker of an older release is connected, which may be relaying it", async () => {
  await relayOnce("shop", shop.relayUrl);
  await letMinutePass();
  await using own = new AsyncDisposableStack();
  const older = new pg.Client({ connectionString: weir.databaseUrl, application_name: "weir workers" });
  await own.adopt(older, (client) => client.end()).connect();
  expect((await readRows(weir))[SHOP]).toMatch(/^warning: .*older release/);
});

test("an outbox that was given up before the upgrade is no problem", async () => {
  await sql("insert into admin.outbox_check (outbox, checked_until) values ('old', now() - interval '1h')");
  expect(await findProblem("outboxes/old")).toBeUndefined();
});

test("a new id, and a new address of the same database, are no problem", async () => {
  await relayOnce("shop", shop.relayUrl);
  await letMinutePass();
  await sql("update admin.relayed_outbox set address = 'shop at pooler.example:6432'");
  await startRelay("store", shop.relayUrl);
  await expect.poll(() => findProblem(), SOON).toBeUndefined();
});

test("a move to another server is no problem, because the last relay's report has moved too", async () => {
  await relayOnce("shop", shop.relayUrl);
  await letMinutePass();
  const [last] = await sql("select worker from admin.relayed_outbox");
  await other.owner.query("insert into weir.relays values ($1, now() - interval '2 min')", [last!["worker"]]);
  await startRelay("shop", other.relayUrl);
  await expect.poll(() => findProblem(), SOON).toBeUndefined();
});

test("an outbox in Weir's own database is a problem only while entries wait there", async () => {
  await runOnce(weir.databaseUrl, OUTBOX_INSTALL_SQL);
  await relayOnce("local", weir.databaseUrl);
  await letMinutePass();
  expect(await findProblem("outboxes/local")).toBeUndefined();
  await sql("select weir.record_event('order.placed', '/shop', '{}')");
  expect(await findProblem("outboxes/local")).toContain("not being relayed");
});

test("uninstalling an outbox that has left the settings forgets it, or says how to", async () => {
  await using gone = await createApplication();
  await relayOnce("gone", gone.relayUrl);
  await relayOnce("shop", shop.relayUrl);
  await letMinutePass();
  expect(await runWithEnv({ WEIR_TOKEN: "" }, ["outbox", "uninstall", gone.ownerUrl])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("weir outbox forget"),
  });
  expect(await runCli(weir, "outbox", "uninstall", gone.ownerUrl)).toMatchObject({ code: 0, stderr: "" });
  expect(await findProblem("outboxes/gone")).toBeUndefined();
  expect(await findProblem()).toBeDefined();
});

test("a relay that finds its outbox uninstalled forgets it", async () => {
  await using gone = await createApplication();
  await startRelay("gone", gone.relayUrl);
  await runWithEnv({ WEIR_TOKEN: "" }, ["outbox", "uninstall", gone.ownerUrl]);
  await expect.poll(() => sql("select from admin.relayed_outbox"), SOON).toEqual([]);
});

test("an id that now leads to another database is a problem until the former database is forgotten", async () => {
  await relayOnce("shop", shop.relayUrl);
  await letMinutePass();
  await weir.restartServer({ WEIR_OUTBOXES: `shop=${other.relayUrl}` });
  await startRelay("shop", other.relayUrl);
  expect(await findProblem()).toContain("another database");
  const { stdout } = await runCli(weir, "outbox", "list");
  expect(stdout).toMatch(/outboxes\/shop +running/);
  expect(stdout).toContain(databaseOf(shop.relayUrl));
  expect(stdout).not.toContain(databaseOf(other.relayUrl));
  expect(await runCli(weir, "outbox", "forget", "shop")).toMatchObject({ code: 0 });
  expect(await findProblem()).toBeUndefined();
  expect(await runCli(weir, "outbox", "forget", "shop")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("Remove it from WEIR_OUTBOXES"),
  });
});
