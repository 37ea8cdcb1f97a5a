import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";

import { createUnresolvedReader } from "#postgres/dead-letters/unresolved.ts";

import { createWeirClient, type WeirClient } from "../../../sdk/index.ts";
import { runCli } from "../../support/cli/status.ts";
import { type Application, createApplication, record } from "../../support/outbox/application.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { publish, sql } from "../../support/server/poison.ts";
import { type Installation, startInstallation } from "../../support/server/tenant-installation.ts";

// No worker has the relay role, so the entries of the outbox stay where a test puts them.

const SOON = { timeout: 30_000, interval: 200 };
const TOKENS = ["operator", "scope", "tenant", "viewer"] as const;
const stack = new AsyncDisposableStack();
let site: Installation;
let shop: Application;
let readers: Readonly<Record<(typeof TOKENS)[number], WeirClient>>;

beforeAll(async () => {
  shop = stack.use(await createApplication());
  const env = { WEIR_WORKER_ROLES: "persist", WEIR_OUTBOXES: `shop=${shop.relayUrl}` };
  site = stack.use(await startInstallation(["usage", "order.placed"], env));
  const { weir, operator } = site;
  const connect = (token: string): WeirClient => createWeirClient({ baseUrl: weir.baseUrl, token });
  const parent = "tenants/acme";
  readers = {
    operator: connect(await weir.token()),
    scope: connect(await weir.token({ scope: "events.read:usage events.read:order.placed" })),
    tenant: connect((await operator.tenants.createTenantToken({ parent })).secret),
    viewer: connect((await operator.tenants.createViewerToken({ parent, filter: "subject = meter" })).secret),
  };
});
afterAll(() => stack.disposeAsync());
afterEach(async () => {
  await shop.owner.query("truncate weir.outbox, weir.poisoned, weir.relays");
  await sql(site.weir, "delete from consumer.dead_letter; delete from admin.relayed_outbox");
  await vi.waitUntil(async () => (await readers.operator.stats({})).complete, SOON);
});

/** The tokens whose count is incomplete for this reason. It must be complete for the others. */
async function toldOf(reason: "deadLetters" | "storingBehind", filter = ""): Promise<string[]> {
  const told: string[] = [];
  for (const name of TOKENS) {
    const stats = await readers[name].stats({ filter });
    expect(stats.complete).toBe(!stats[reason]);
    if (stats[reason]) told.push(name);
  }
  return told;
}

/** Publishes two different events with one identity, a day ago. */
async function conflict(source: string, { type = "usage", tenant = "acme", subject = "meter" } = {}) {
  const time = new Date(Date.now() - 86_400_000);
  for (const units of [1, 2])
    await readers.operator.publish({
      id: "1",
      source,
      type,
      subject,
      time,
      extensions: { tenant },
      data: { units },
    });
}

test("a conflict makes the sums incomplete that it may belong to, until it is resolved", async () => {
  await conflict("/meters");
  for (const filter of ["", "source = /meters time >= now-2d", "data.units > 1", "receive_time >= now-1h"])
    expect(await toldOf("deadLetters", filter), `with ${filter}`).toEqual(TOKENS);
  const others = [
    "source = /shop",
    "type != usage",
    "time >= now-1h",
    "receive_time < now-1h",
    "ext.tenant = other",
  ];
  for (const filter of others) expect(await toldOf("deadLetters", filter), `with ${filter}`).toEqual([]);

  const printed = await runCli(site.weir, "stats");
  expect(printed).toMatchObject({ code: 4, stdout: expect.stringContaining("may be dead letters") });
  const headers = { authorization: `Bearer ${await site.weir.token()}` };
  const response = await fetch(`${site.weir.baseUrl}/v1/stats`, { headers });
  expect(await response.json()).toMatchObject({ complete: false, deadLetters: true });

  await runCli(site.weir, "dead-letters", "resolve", "--filter", "source = /meters", "--yes");
  expect(await toldOf("deadLetters")).toEqual([]);
});

test("a token is told only of the dead letters that it could see", async () => {
  await conflict("/private", { type: "private" });
  expect(await toldOf("deadLetters")).toEqual(["operator"]);
  await conflict("/other-tenant", { tenant: "other" });
  expect(await toldOf("deadLetters")).toEqual(["operator", "scope"]);
  await conflict("/other-subject", { subject: "pump" });
  expect(await toldOf("deadLetters")).toEqual(["operator", "scope", "tenant"]);
});

test("an unreadable record counts for every token, unless it was received at another time", async () => {
  await publish(site.weir, [{ value: Buffer.from("no event") }]);
  expect(await toldOf("deadLetters", "source = /any time < now-30d")).toEqual(TOKENS);
  expect(await toldOf("deadLetters", "receive_time < now-1h")).toEqual([]);
  // The record of a failed replay can have a later timestamp than its receive time.
  await sql(site.weir, "update consumer.dead_letter set attempt = 1");
  expect(await toldOf("deadLetters", "receive_time < now-1h")).toEqual(TOKENS);
});

test("100,000 dead letters of as many sources are read once, and spoil only their own sums", async () => {
  const { weir } = site;
  await sql(
    weir,
    `insert into consumer.dead_letter (time, record_time, event_time, "offset", partition, attempt, group_id, topic,
       letter_topic, reason, detail, source, id, type, tenant)
     select now(), now(), now() - interval '3 days', -n, 0, 0, $1, $2, $3, 'CONFLICT', '', '/devices/' || n, n, 'usage', 'other'
     from generate_series(1, 100000) as n`,
    [weir.group, weir.topic, weir.deadLetterTopic],
  );
  expect(await toldOf("deadLetters", "source = /devices/77777")).toEqual(["operator", "scope"]);
  for (const filter of ["source = /shop", "type = order.placed", "time >= now-1d"])
    expect(await toldOf("deadLetters", filter), `with ${filter}`).toEqual([]);

  await using db = openDatabase(weir.databaseUrl);
  const read = createUnresolvedReader(db, weir);
  const groups = await read();
  expect(groups).toMatchObject([{ source: { text: "/devices/", isPrefix: true } }]);
  expect(await read()).toBe(groups);
});

test("an outbox is behind for every token if an entry has no relay or has waited for five seconds", async () => {
  expect(await toldOf("storingBehind")).toEqual([]);
  await record(shop.app, { id: "1" });
  // The entry stays young, as those of a busy outbox are.
  await shop.owner.query("update weir.outbox set recorded_at = now() + interval '1 hour'");
  await expect.poll(() => toldOf("storingBehind"), SOON).toEqual(TOKENS);
  await shop.owner.query("insert into weir.relays (worker, seen_at) values ('test', now())");
  await expect.poll(() => toldOf("storingBehind"), SOON).toEqual([]);
  await shop.owner.query("update weir.outbox set recorded_at = now() - interval '6 s'");
  await expect.poll(() => toldOf("storingBehind"), SOON).toEqual(TOKENS);
});

test("an outbox is behind while it cannot be read, or has left WEIR_OUTBOXES", async () => {
  await sql(
    site.weir,
    `insert into admin.relayed_outbox (outbox, address, is_own_database, worker, relayed_at)
     values ('gone', 'gone at db', false, 'test', now() - interval '2 minutes')`,
  );
  expect(await toldOf("storingBehind")).toEqual(TOKENS);
  await runCli(site.weir, "outbox", "forget", "gone");
  expect(await toldOf("storingBehind")).toEqual([]);

  await shop.owner.query("alter table weir.relays rename to hidden");
  try {
    await expect.poll(() => toldOf("storingBehind"), SOON).toEqual(TOKENS);
  } finally {
    await shop.owner.query("alter table weir.hidden rename to relays");
  }
});

test("a poisoned entry counts like a dead letter", async () => {
  await record(shop.app, { id: "1", subject: "pump", extensions: { tenant: "acme" } });
  // The last column is retry_at in one table and poisoned_at in the other.
  await shop.owner.query(`update weir.outbox set retry_at = now();
    with moved as (delete from weir.outbox returning *) insert into weir.poisoned select * from moved`);
  await expect.poll(() => toldOf("deadLetters"), SOON).toEqual(["operator", "scope", "tenant"]);
  for (const filter of ["source = /meters", "time < now-1h", "receive_time < now-1h"])
    expect(await toldOf("deadLetters", filter), `with ${filter}`).toEqual([]);
  await shop.owner.query("update weir.poisoned set occurred_at = 'infinity'");
  await expect.poll(() => toldOf("deadLetters", "time < now-1h"), SOON).toContain("operator");
});
