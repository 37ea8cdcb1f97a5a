import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";

import { type ClaimedEntry, markPublished } from "#postgres/outbox/claims.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";

import { withClaim } from "../../workers/outbox/pass.ts";
import { createClaimPositions } from "../../workers/outbox/positions.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { type Application, begin, createApplication, record } from "../support/outbox/application.ts";
import { openDatabase } from "../support/outbox/relays.ts";
import { queryOnce } from "../support/postgres/query.ts";

const PATIENT = { timeout: 30_000 };
const stack = new AsyncDisposableStack();
let shop: Application;
let db: OutboxDatabase;

beforeAll(async () => {
  const { folder, remove } = createServiceFolder("weir-durability-");
  stack.defer(remove);
  // Autovacuum and the background writer would flush the write-ahead log as a side effect.
  const settings = { synchronous_commit: "off", autovacuum: "off", bgwriter_lru_maxpages: "0" };
  const server = await startLocalPostgres(folder, settings);
  stack.defer(server.stop);
  shop = stack.use(await createApplication(server.urlOf("postgres")));
  db = stack.use(openDatabase(shop.relayUrl));
  await shop.owner.query(`create table orders (id int primary key); create table witness ();
    select weir.watch_table('orders', '/shop', 'order')`);
});
afterAll(() => stack.disposeAsync());
beforeEach(async () => {
  await run("truncate orders, witness, weir.outbox");
  await run("checkpoint");
});

const run = (sql: string) => queryOnce<{ pid: number; wait_event: string }>(shop.superuserUrl, sql);
const count = async (table: string) => (await run(`select from ${table}`)).length;
const claim = <T>(work: Parameters<typeof withClaim<T>>[2]) =>
  withClaim(db, { firstBucket: 0, limit: 200, positions: createClaimPositions() }, work);

/**
 * Pauses the WAL writer, so that only a synchronous commit reaches the disk. The returned function kills that process,
 * which crashes the server, and waits for the recovery.
 */
async function prepareCrash(): Promise<() => Promise<void>> {
  const writer = "select pid, wait_event from pg_stat_activity where backend_type = 'walwriter'";
  const pid = await vi.waitFor(async () => {
    const found = (await run(writer))[0]!.pid;
    process.kill(found, "SIGSTOP");
    // It must not hold a lock while it is paused.
    if (/^walwritermain$/i.test((await run(writer))[0]!.wait_event)) return found;
    process.kill(found, "SIGCONT");
    throw new Error("The WAL writer is busy.");
  }, PATIENT);
  let hasCrashed = false;
  onTestFinished(() => void (hasCrashed || process.kill(pid, "SIGCONT")));
  return async () => {
    await run("insert into witness default values");
    hasCrashed = process.kill(pid, "SIGKILL");
    await vi.waitFor(async () => expect((await run(writer))[0]!.pid).not.toBe(pid), PATIENT);
    expect(await count("witness"), "The crash must lose an asynchronous commit.").toBe(0);
  };
}

it("keeps the changes whose events a relay has begun to publish when the database crashes", async () => {
  const crash = await prepareCrash();
  await run("insert into orders values (1), (2)");
  let published: readonly ClaimedEntry[] = [];
  await expect(
    claim(async (_, entries) => {
      published = entries;
      await crash();
    }),
  ).rejects.toMatchObject({ name: "OutboxError" });
  expect(published.map(({ event }) => event!.subject)).toEqual(["1", "2"]);
  expect(await count("orders")).toBe(2);
});

it("publishes an entry again if a crash has undone its mark", async () => {
  const crash = await prepareCrash();
  await record(shop.app, { id: "a" });
  const position = { topic: "t", partition: 0, offset: 0n };
  await claim(async (tx, [entry]) => markPublished(tx, [{ entry: entry!, position }]));
  await crash();
  expect(await run("select id from weir.outbox union all select id from weir.published")).toEqual([
    { id: "a" },
  ]);
});

it.each([
  ["a handler's transaction", "select weir.mark_handled('billing', '/shop', '1', null)"],
  ["a chunk of a snapshot", "select weir.snapshot_table('orders')"],
])("keeps %s when the database crashes right after the commit", async (_, sql) => {
  const crash = await prepareCrash();
  await run(`begin; ${sql}; insert into orders values (1); commit`);
  await crash();
  expect(await count("orders")).toBe(1);
});

it("keeps what Weir deletes from an outbox deleted, as an erasure needs", async () => {
  await record(shop.app, { id: "erased" });
  await run("checkpoint");
  const crash = await prepareCrash();
  await db.transaction((tx) => tx.query({ text: "delete from weir.outbox" }));
  await crash();
  expect(await count("weir.outbox")).toBe(0);
});

it.each(["local", "remote_write", "remote_apply"])("leaves synchronous_commit = %s alone", async (level) => {
  using tx = await begin(shop.owner);
  await tx.query(
    `set local synchronous_commit = ${level}; select weir.mark_handled('billing', '/shop', '2', null)`,
  );
  expect((await tx.query("show synchronous_commit")).rows).toEqual([{ synchronous_commit: level }]);
});

it("publishes nothing that the synchronous standby may lack, even if the wait for it is cancelled", async () => {
  await record(shop.app, { id: "a" });
  const setStandby = async (name: string) => {
    await run(`alter system set synchronous_standby_names = '${name}'`);
    await run("select pg_reload_conf()");
  };
  // This would hide the warning that is the only sign of a cancelled wait.
  await run("alter role all set client_min_messages = error");
  await using quiet = openDatabase(shop.relayUrl);
  await setStandby("absent");
  onTestFinished(() => setStandby(""));
  const cancel = "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'";
  const work = vi.fn<() => Promise<void>>(async () => {});
  // The setting takes effect a moment after the reload.
  await vi.waitFor(async () => {
    work.mockClear();
    let outcome: unknown;
    const positions = createClaimPositions();
    void withClaim(quiet, { firstBucket: 0, limit: 200, positions }, work).then(
      () => (outcome = "published"),
      (error: Error) => (outcome = error.message),
    );
    await vi.waitUntil(() => run(cancel).then(() => outcome), PATIENT);
    expect(outcome).toContain("the standby may not have it");
  }, PATIENT);
  expect(work).not.toHaveBeenCalled();
});
