import type pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";

import { IS_CURRENT_SQL, OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";

import { createInbox } from "../../sdk/outbox.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { checkOutReleased, libraryFile, RELEASES } from "../support/programs/released.ts";
import { hasHistory } from "../support/repository.ts";

const EVENT = { consumer: "billing", source: "/shop", id: "1", time: "2026-11-01T09:30:00.000001Z" };

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.handled"));

async function mark(
  client: pg.Pool | pg.ClientBase,
  changes: Partial<Record<keyof typeof EVENT, string | null>> = {},
): Promise<boolean> {
  const values = Object.values({ ...EVENT, ...changes });
  return (await client.query("select weir.mark_handled($1, $2, $3, $4) as first", values)).rows[0].first;
}

it("is true once for each consumer, source, id and time, also after installing again", async () => {
  const events = [
    {},
    { consumer: "mail" },
    { source: "/till" },
    { source: "/sho", id: "p1" },
    { id: Array.from({ length: 500 }, () => crypto.randomUUID()).join() },
    { time: "2026-11-01T09:30:00.000002Z" },
    { time: null },
  ];
  for (const event of events) expect(await mark(shop.app, event)).toBe(true);
  await shop.owner.query(OUTBOX_INSTALL_SQL);
  using tx = await begin(shop.app);
  await tx.query("set local timezone = 'Asia/Tokyo'; set local datestyle = 'German'");
  for (const event of [...events, { time: "2026-11-01T10:30:00.000001+01:00" }])
    expect(await mark(tx, event)).toBe(false);
});

it.each([
  ["commit", false],
  ["rollback", true],
])("makes a second consumer wait for the first one's %s, and then returns %s", async (end, wins) => {
  using first = await begin(shop.app);
  expect(await mark(first)).toBe(true);
  const second = mark(shop.app);
  const waiting =
    "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
  await expect.poll(async () => (await shop.superuser.query(waiting)).rowCount).toBe(1);
  await first.query(end);
  expect(await second).toBe(wins);
});

it("prunes rows after 90 days, without blocking or failing another transaction that prunes", async () => {
  const markMany = (client: pg.Pool | pg.ClientBase, consumer: string) =>
    client.query("select weir.mark_handled($1, '/shop', n::text, null) from generate_series(1, 500) n", [
      consumer,
    ]);
  for (const id of ["89", "91"]) await mark(shop.app, { id });
  await shop.owner.query("update weir.handled set handled_at = now() - id::int * interval '1 day'");
  using late = await begin(shop.app);
  await late.query("set transaction isolation level repeatable read; select 1");
  using pruning = await begin(shop.app);
  await markMany(pruning, "first");
  await markMany(shop.app, "meanwhile");
  await pruning.query("commit");
  await markMany(late, "late");
  expect([await mark(shop.app, { id: "89" }), await mark(shop.app, { id: "91" })]).toEqual([false, true]);
});

it("needs a grant, which gives no access to the table", async () => {
  await shop.owner.query(`grant usage on schema weir to ${shop.otherRole}`);
  await expect(mark(shop.other)).rejects.toThrow("permission denied for function mark_handled");
  await expect(shop.app.query("select from weir.handled")).rejects.toThrow("permission denied");
});

it.each([{ consumer: "" }, { source: null }, { id: null }])("rejects %o", async (changes) => {
  await expect(mark(shop.app, changes)).rejects.toThrow("one is null or empty");
});

/** Handles the event as a consumer of this subscription would, and resolves with whether the handler has run. */
async function consume(
  subscription: string,
  id: string,
  work?: (tx: pg.PoolClient) => unknown,
): Promise<boolean> {
  const events = [{ ...EVENT, id, extensions: {} }];
  const call = {
    events,
    subscription,
    options: {},
    signal: new AbortController().signal,
    maxLeaseMs: 60_000,
  };
  let hasRun = false;
  await createInbox(shop.app, { name: EVENT.consumer }).run(call, async ({ tx }) => {
    hasRun = true;
    await work?.(tx);
  });
  return hasRun;
}

it("lets subscriptions share a name until they get the same event", async () => {
  await mark(shop.app, { id: "own" });
  expect([await consume("a", "1"), await consume("b", "2")]).toEqual([true, true]);
  expect([await consume("a", "1"), await consume("b", "own"), await mark(shop.app)]).toEqual([
    false,
    false,
    false,
  ]);
  await expect(consume("b", "1")).rejects.toMatchObject({
    reason: "NAME_IN_USE",
    // Another name would handle the event twice, so it must not be the first advice.
    message: expect.stringMatching(/option replaces.*another name/),
    cause: { message: 'The subscription "a" has handled this event under the inbox name "billing".' },
  });
});

it("refuses a handler's own mark of the event that its inbox has marked, but not one under another name", async () => {
  await expect(consume("a", "1", (tx) => mark(tx))).rejects.toThrow("already marked");
  for (const id of ["a", "b"]) await consume(id, id, (tx) => mark(tx, { consumer: "mail" }));
});

it.runIf(hasHistory())(
  "works with the schema of 0.12.0, and keeps its rows through the upgrade",
  { tags: "slow" },
  async () => {
    using released = await checkOutReleased(RELEASES["0.12.0"]);
    const old = await import(libraryFile(released.root, "core/outbox/install-sql.ts"));
    const isCurrent = async () => (await shop.owner.query(`select ${IS_CURRENT_SQL} as value`)).rows[0].value;
    await shop.owner.query(`drop table weir.handled; ${old.OUTBOX_INSTALL_SQL}`);
    expect([await consume("a", "1"), await consume("a", "1"), await isCurrent()]).toEqual([
      true,
      false,
      false,
    ]);
    await shop.owner.query(OUTBOX_INSTALL_SQL);
    expect([await consume("b", "1"), await consume("a", "2"), await isCurrent()]).toEqual([
      false,
      true,
      true,
    ]);
    await expect(consume("b", "2")).rejects.toMatchObject({ reason: "NAME_IN_USE" });
  },
);
