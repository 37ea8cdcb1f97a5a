/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { formatEventName } from "#core/event-name.ts";

import { freePort } from "../../dev/process/ports.ts";
import {
  createWeirAdminClient,
  OutboxEntryState,
  RelayState,
  type WeirAdminClient,
} from "../../sdk/admin.ts";
import { createWeirClient, dataOf, Stage, type WeirClient, weirErrorOf } from "../../sdk/index.ts";
import { createOutbox } from "../../sdk/outbox.ts";
import { runInProcess } from "../support/cli/command.ts";
import { blocksOf } from "../support/markdown.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import {
  AS_WATCHED,
  type Application,
  begin,
  createApplication,
  record,
} from "../support/outbox/application.ts";

const parent = "outboxes/shop";
const LONG_SUBJECT = "s".repeat(100);

const stack = new AsyncDisposableStack();
let shop: Application;
let weir: Weir;
let client: WeirClient;
let admin: WeirAdminClient;
let token: string;
let emptyUrl: string;
beforeAll(async () => {
  shop = stack.use(await createApplication());
  emptyUrl = stack.use(await createEmptyDatabase()).url;
  const env = {
    WEIR_OUTBOXES: `shop=${shop.relayUrl},empty=${emptyUrl}`,
    WEIR_OUTBOX_RETRY_DELAY: "10ms",
    WEIR_OUTBOX_POLL: "20ms",
  };
  weir = stack.use(await startWeir({ env }));
  token = await weir.token();
  client = createWeirClient({ baseUrl: weir.baseUrl, token });
  admin = createWeirAdminClient({ baseUrl: weir.baseUrl, token });
});
afterAll(() => stack.disposeAsync());

const cli = (...args: string[]) => runInProcess([...args, "--url", weir.baseUrl, "--token", token]);
const failureOf = (call: Promise<unknown>) => call.then(() => undefined, weirErrorOf);
const stationsOf = async (name: string) =>
  (await client.search.getEventJourney({ name })).stations.map(({ station }) => station);
const entryOf = (seq: number): string => `${parent}/entries/${seq}`;
const nameOf = (id: string): string => formatEventName("/shop", id);

async function gauge(name: string, outbox: string): Promise<number | undefined> {
  const page = await weir.metrics();
  const value = new RegExp(`^${name}\\w*\\{outbox="${outbox}"\\} (\\S+)`, "m").exec(page)?.[1];
  return value === undefined ? undefined : Number(value);
}

// The groups run in order: entries 1 to 5 wait for a worker, then 4 and 5 are poisoned, and then they are resolved.
describe("before any worker relays the outbox", () => {
  beforeAll(async () => {
    for (const id of ["a", "b", "c"]) await record(shop.app, { id, subject: id });
    await record(shop.app, { id: "long", subject: LONG_SUBJECT });
    await record(shop.app, { id: "bad", extensions: { ...AS_WATCHED, "Bad\u001b[2J": [1] } });
  });

  it("reports the backlog, and an outbox that cannot be read without failing", async () => {
    expect((await admin.outboxes.listOutboxes({})).outboxes).toMatchObject([
      {
        name: "outboxes/empty",
        relayState: RelayState.UNAVAILABLE,
        lastError: expect.stringContaining("not installed"),
      },
      {
        name: parent,
        relayState: RelayState.STOPPED,
        pending: 5n,
        poisoned: 0n,
        oldestPendingTime: expect.anything(),
      },
    ]);
    expect(await gauge("weir_outbox_pending", "shop")).toBe(5);
    expect(await gauge("weir_outbox_oldest_age", "shop")).toBeGreaterThan(0);
    expect(await gauge("weir_outbox_relays", "shop")).toBe(0);
    expect([await gauge("weir_outbox_up", "empty"), await gauge("weir_outbox_pending", "empty")]).toEqual([
      0,
      undefined,
    ]);
    const readyz = await fetch(`${weir.baseUrl}/readyz`);
    expect(await readyz.json()).toMatchObject({
      status: "ready",
      notes: expect.arrayContaining([expect.stringContaining("outboxes/empty is unavailable")]),
    });
    expect((await cli("outbox", "list")).stdout).toMatch(/outboxes\/shop +stopped +0 +5 +0 +\d{4}-/);
  });

  it("lists the watched tables, with what is wrong", async () => {
    await shop.owner.query(`create table "Orders" (id int primary key, status text, shop int);
      create table users (id int primary key, password text) partition by list (id);
      create table users_1 partition of users default;
      select weir.watch_table('"Orders"', '/shop', 'grün', '{status}', key_column => 'shop', changes_only => true),
        weir.watch_table('users', '/users', 'user', except_columns => '{password}');
      alter table "Orders" drop status`);
    expect((await admin.outboxes.getOutbox({ name: parent })).outbox?.watchedTables).toMatchObject([
      {
        table: 'public."Orders"',
        typePrefix: "grün",
        columns: ["status"],
        keyColumn: "shop",
        changesOnly: true,
      },
      { table: "public.users", columns: [], exceptColumns: ["password"], maxBytes: 1_000_000, problem: "" },
    ]);
    const { stdout } = await cli("outbox");
    expect(stdout).toMatch(/public\."Orders" .* no longer has a column that its watch names: status/);
    expect(stdout).toMatch(/outboxes\/shop +public\.users +\/users +user +all except password/);
  });

  it("lists pending entries in pages, oldest first", async () => {
    const first = await admin.outboxes.listOutboxEntries({ parent, pageSize: 3 });
    const second = await admin.outboxes.listOutboxEntries({ parent, pageToken: first.nextPageToken });
    expect([...first.entries, ...second.entries].map(({ event }) => event)).toEqual(
      ["a", "b", "c", "long", "bad"].map(nameOf),
    );
    expect(second.nextPageToken).toBe("");
    const other = { parent, state: OutboxEntryState.POISONED, pageToken: first.nextPageToken };
    expect(await failureOf(admin.outboxes.listOutboxEntries(other))).toMatchObject({
      reason: "INVALID_PAGE_TOKEN",
    });
  });

  it("finds a pending event by its name", async () => {
    const recorded = { entry: entryOf(1), state: "PENDING" };
    expect(await stationsOf(nameOf("a"))).toMatchObject([{ case: "recorded", value: recorded }]);
    expect(
      await client.search.waitForEvent({ name: nameOf("a"), timeout: { nanos: 1_000_000 } }),
    ).toMatchObject({
      stage: Stage.UNSPECIFIED,
      recorded,
    });
    const { code, stdout } = await cli("where", "/shop", "a");
    expect([code, JSON.parse(stdout)]).toMatchObject([0, { recorded }]);
    expect((await cli("where", "/shop", "never")).stderr).toContain(
      "outbox that is unavailable: outboxes/empty",
    );
  });

  it("shows an entry's payload only with the scope events.read", async () => {
    const { entry } = await admin.outboxes.getOutboxEntry({ name: entryOf(1) });
    expect(entry?.recordedEvent).toMatchObject({
      attributes: { id: "a", datacontenttype: "application/json" },
      dataOmitted: false,
    });
    expect(Buffer.from(entry!.recordedEvent!.data!).toString()).toBe("{}");
    const operator = createWeirAdminClient({
      baseUrl: weir.baseUrl,
      token: await weir.token({ scope: "admin.read" }),
    });
    const { recordedEvent } = (await operator.outboxes.getOutboxEntry({ name: entryOf(1) })).entry!;
    expect([recordedEvent?.data, recordedEvent?.dataOmitted]).toEqual([undefined, true]);
  });

  it("rejects invalid requests", async () => {
    const { outboxes } = admin;
    const failures = [
      outboxes.getOutbox({ name: "shop" }),
      outboxes.getOutbox({ name: "outboxes/other" }),
      outboxes.getOutboxEntry({ name: entryOf(999) }),
      outboxes.listOutboxEntries({ parent: "outboxes/empty" }),
      outboxes.requeueOutboxEntries({ parent }),
      outboxes.requeueOutboxEntries({ parent, names: ["outboxes/empty/entries/1"] }),
      outboxes.discardOutboxEntries({ parent, names: [entryOf(1)], dryRun: false }),
    ].map(failureOf);
    expect(await Promise.all(failures)).toMatchObject([
      { code: Code.InvalidArgument, reason: "INVALID_NAME" },
      { code: Code.NotFound, reason: "OUTBOX_NOT_FOUND" },
      { code: Code.NotFound, reason: "OUTBOX_ENTRY_NOT_FOUND" },
      { code: Code.Unavailable, reason: "OUTBOX_UNAVAILABLE" },
      { code: Code.InvalidArgument, reason: "INVALID_REQUEST" },
      { code: Code.InvalidArgument, reason: "INVALID_NAME" },
      { code: Code.FailedPrecondition, reason: "OUTBOX_ENTRY_NOT_POISONED" },
    ]);
  });
});

describe("with a relay that has a low subject limit, and no other role", () => {
  let worker: Awaited<ReturnType<Weir["startWorker"]>>;
  let port: number;
  beforeAll(async () => {
    port = await freePort();
    worker = await weir.startWorker({
      WEIR_WORKER_ROLES: "relay",
      WEIR_MAX_SUBJECT_SIZE: "50B",
      WEIR_WORKERS_PORT: String(port),
    });
    await vi.waitUntil(async () => (await shop.count("outbox")) === 0, { timeout: 30_000 });
  });
  afterAll(() => worker.stop());

  it("is ready although another outbox fails", async () => {
    const readyz = async (): Promise<unknown> => (await fetch(`http://127.0.0.1:${port}/readyz`)).json();
    await expect.poll(readyz).toMatchObject({
      status: "ready",
      notes: [expect.stringContaining("outboxes/empty is not being relayed")],
    });
    await expect
      .poll(async () => (await admin.outboxes.getOutbox({ name: parent })).outbox)
      .toMatchObject({ relayState: RelayState.RUNNING, pending: 0n, poisoned: 2n });
    expect([await gauge("weir_outbox_relays", "shop"), await gauge("weir_outbox_poisoned", "shop")]).toEqual([
      1, 2,
    ]);
  });

  it("shows a published event as in flight", async () => {
    const { stations, inFlight } = await client.search.getEventJourney({ name: nameOf("a") });
    expect(stations).toMatchObject([{ station: { case: "recorded", value: { state: "PUBLISHED" } } }]);
    expect(inFlight).toMatchObject([{ position: stations[0]!.position! }]);
  });

  it("finds a poisoned event, and prints it safely", async () => {
    const recorded = {
      entry: entryOf(4),
      state: "POISONED",
      failures: 5,
      lastError: expect.stringContaining("the limit is 50"),
    };
    expect(await stationsOf(nameOf("long"))).toMatchObject([{ case: "recorded", value: recorded }]);
    expect(await client.search.waitForEvent({ name: nameOf("long"), timeout: {} })).toMatchObject({
      recorded,
    });
    expect((await cli("outbox", "entries", "shop", "--state", "poisoned")).stdout).toContain(entryOf(5));
    expect((await cli("outbox", "get", entryOf(5))).stdout).toContain("Bad\uFFFD[2J: [1]");
    const listed = await cli("outbox", "entries", "shop", "--state", "poisoned", "--limit", "1", "--json");
    expect(JSON.parse(listed.stdout)).toMatchObject({ state: "OUTBOX_ENTRY_STATE_POISONED" });
    expect((await cli("outbox", "get", entryOf(999))).code).toBe(1);
    expect((await cli("outbox", "requeue", "shop", "1", "--yes")).code).toBe(1);
    expect((await cli("status")).stdout).toMatch(
      /^outboxes\/shop +problem +Outbox shop.* pending: 0, poisoned: 2\./m,
    );
  });

  it("changes nothing in a dry run, without confirmation, or if a named entry is not poisoned", async () => {
    expect(await admin.outboxes.discardOutboxEntries({ parent, allPoisoned: true })).toMatchObject({
      dryRun: true,
      entries: [{ name: entryOf(4) }, { name: entryOf(5) }],
    });
    expect((await cli("outbox", "requeue", "shop", "--all-poisoned", "--dry-run")).stdout).toContain(
      "Would requeue 2 entries.",
    );
    expect((await cli("outbox", "discard", "shop", "4")).code).toBe(1);
    const mixed = { parent, names: [entryOf(4), entryOf(1)], dryRun: false };
    expect(await failureOf(admin.outboxes.discardOutboxEntries(mixed))).toMatchObject({
      code: Code.FailedPrecondition,
    });
    expect(await runInProcess(["outbox", "uninstall", shop.ownerUrl])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("2 poisoned"),
    });
    expect(await shop.count("poisoned")).toBe(2);
  });
});

describe("with a default worker", () => {
  beforeAll(() => weir.startWorker());
  const stored = (name: string) =>
    client.search.waitForEvent({ name, stage: Stage.STORED, timeout: { seconds: 25n } });

  it("stores an event that the SDK recorded, byte for byte, and its journey starts at recorded", async () => {
    const data = '{"b": 12345678901234567890,  "a": 1}';
    using tx = await begin(shop.app);
    const name = await createOutbox().record(tx, {
      type: "order.placed",
      source: "/shop",
      datacontenttype: "application/json",
      data,
    });
    await tx.query("commit");
    expect(await stored(name)).toMatchObject({ stage: Stage.STORED });
    const { event } = await client.search.getEvent({ name });
    expect(Buffer.from(dataOf(event?.cloudEvent)!).toString()).toBe(data);
    await expect
      .poll(async () => (await stationsOf(name)).slice(0, 3))
      .toMatchObject([
        { case: "recorded", value: { state: "PUBLISHED" } },
        { case: "accepted", value: { principal: parent } },
        { case: "stored" },
      ]);
    const { entries } = await admin.outboxes.listOutboxEntries({
      parent,
      state: OutboxEntryState.PUBLISHED,
      pageSize: 1,
    });
    expect(entries).toMatchObject([{ event: name, position: event!.position! }]);
  });

  it("publishes a requeued entry, deletes a discarded one, and audits both", async () => {
    expect((await cli("outbox", "requeue", "shop", "4", "--yes")).stdout).toContain("Requeued 1 entry.");
    expect(await stored(nameOf("long"))).toMatchObject({ stage: Stage.STORED });
    expect((await cli("outbox", "discard", parent, "--all-poisoned", "--yes")).stdout).toContain(
      "Discarded 1 entry.",
    );
    expect(await shop.count("poisoned")).toBe(0);
    expect((await cli("where", "/shop", "bad")).code).toBe(1);
    const { auditEntries } = await admin.audit.listAuditEntries({});
    expect(auditEntries.filter(({ dryRun, result }) => !dryRun && result === "OK")).toMatchObject([
      { resource: entryOf(5), method: expect.stringContaining("DiscardOutboxEntries") },
      { resource: entryOf(4), method: expect.stringContaining("RequeueOutboxEntries") },
    ]);
  });

  it("stores an id without a time once, whoever makes the event, and explains a conflict", async () => {
    const event = { source: "/twice", type: "placed", subject: "grün", id: "order-17" };
    const name = (await client.publish(event)).name;
    await stored(name);
    expect((await client.get(name)).extensions).toMatchObject({
      weiridempotencykey: "weir-09c3d42c98678ed1188469cd65a10d82",
    });
    const flags = Object.entries(event).flatMap(([key, value]) => [`--${key}`, value]);
    expect((await cli("publish", ...flags, "--wait")).stderr).toContain("duplicate");

    using tx = await begin(shop.owner);
    await tx.query("select weir.record_event('placed', '/twice', subject => 'grün', id => 'order-17')");
    await createOutbox().record(tx, event);
    const { extensions } = await client.get(name);
    await createOutbox().record(tx, { source: "/twice", type: "copied", extensions });
    const others = [{ type: "shipped" }, { id: "x".repeat(512) }, { id: undefined }, { time: new Date() }];
    await createOutbox().recordAll(
      tx,
      others.map((change) => ({ ...event, ...change })),
    );
    const keys =
      "select extensions ->> 'weiridempotencykey' as key from weir.outbox where source = '/twice' order by seq";
    const [same, other] = [
      "weir-09c3d42c98678ed1188469cd65a10d82",
      expect.stringMatching(/^weir-(?!09c3d42c)/),
    ];
    expect((await tx.query(keys)).rows.map(({ key }) => key)).toEqual([
      same,
      same,
      null,
      other,
      other,
      null,
      null,
    ]);
    await tx.query("rollback");

    await client.publish({ ...event, data: { total: 2 } });
    await expect
      .poll(async () => (await cli("dead-letters", "list", "--json")).stdout, { timeout: 20_000 })
      .toContain("leave the id out");
    const { name: bobs } = await client.publish({ ...event, extensions: { user: "bob" } });
    await expect
      .poll(async () => (await admin.deadLetters.listDeadLetters({})).deadLetters.map(({ detail }) => detail))
      .toEqual(Array(2).fill(expect.stringContaining("resolve it instead of replaying it")));
    expect((await client.get(bobs)).extensions).not.toHaveProperty("user");
  });

  it("stores a poisoned event once it is corrected as the manual says", async () => {
    const time = new Date().toISOString().replace("Z", "123Z");
    const name = await record(shop.app, {
      id: "typo",
      time,
      extensions: { ...AS_WATCHED, customerId: "7", tags: "eu" },
    });
    await expect.poll(() => shop.count("poisoned"), { timeout: 20_000 }).toBe(1);
    const [entry] = (await shop.owner.query("select seq from weir.poisoned")).rows;
    expect((await cli("outbox", "get", entryOf(entry.seq))).stdout).toMatch(/Error.*customerId/);
    const correction = blocksOf("docs/reference/outbox.md")
      .find(({ text }) => text.includes("delete from weir.poisoned"))!
      .text.replace("42", entry.seq);
    expect(await queryOnce(shop.relayUrl, correction)).toEqual([{ name }]);
    expect(await queryOnce(shop.relayUrl, correction)).toEqual([]);
    await stored(name);
    expect(await client.get(name)).toMatchObject({
      time,
      dataJson: "{}",
      extensions: { customerid: "7", tags: "eu" },
    });
    expect((await cli("where", name)).stdout).toMatch(/stored/i);
    expect(await shop.count("poisoned")).toBe(0);
  });

  it("takes the same event over HTTP for a duplicate, although jsonb has rewritten its data", async () => {
    const [body, time] = ['{"total":1e2,"id":9007199254740993}', new Date().toISOString()];
    const sql = "select weir.record_event('paid', '/shop', $1, id => 'both', occurred_at => $2)";
    await shop.app.query(sql, [body, time]);
    const attributes = { specversion: "1.0", id: "both", source: "/shop", type: "paid", time };
    const headers = {
      ...Object.fromEntries(Object.entries(attributes).map(([name, value]) => [`ce-${name}`, value])),
      authorization: `Bearer ${token}`,
      "content-type": "application/json; charset=utf-8",
    };
    expect((await fetch(`${weir.baseUrl}/v1/events`, { method: "POST", headers, body })).status).toBe(200);
    const duplicate = async () =>
      (await stationsOf(nameOf("both"))).find((each) => each.case === "duplicate");
    await expect.poll(duplicate, { timeout: 20_000 }).toBeDefined();
    expect(await duplicate()).toMatchObject({ value: { differs: false } });
  });
});

it("installs and uninstalls from the command line", async () => {
  const state = async () => (await admin.outboxes.getOutbox({ name: "outboxes/empty" })).outbox?.relayState;
  expect(await runInProcess(["outbox", "install", emptyUrl])).toMatchObject({ code: 0, stderr: "" });
  expect(await state()).not.toBe(RelayState.UNAVAILABLE);
  expect(await runInProcess(["outbox", "uninstall", emptyUrl])).toMatchObject({ code: 0, stderr: "" });
  expect(await state()).toBe(RelayState.UNAVAILABLE);
  expect((await runInProcess(["outbox", "sql"])).stdout).toContain(
    "create or replace function weir.record_event(",
  );
  expect(await runInProcess(["outbox", "install", "shop"])).toMatchObject({ code: 2 });
  const denied = Object.assign(new URL(shop.relayUrl), { pathname: "/no_such_database" });
  const { code, stderr } = await runInProcess(["outbox", "install", denied.href]);
  expect([code, stderr]).toEqual([
    3,
    'weir outbox install failed:\n  database "no_such_database" does not exist\n',
  ]);
});
