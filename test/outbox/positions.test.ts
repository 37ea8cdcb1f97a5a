import pg from "pg";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";

import { type Tx } from "#postgres/db/tx.ts";
import { type ClaimedEntry, markPublished } from "#postgres/outbox/claims.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import { peekOutbox } from "#postgres/outbox/status.ts";

import { withClaim } from "../../workers/outbox/pass.ts";
import { type ClaimPositions, createClaimPositions } from "../../workers/outbox/positions.ts";
import { type Application, begin, createApplication, record } from "../support/outbox/application.ts";
import { openDatabase } from "../support/outbox/relays.ts";

let shop: Application;
let db: OutboxDatabase;
let positions: ClaimPositions;
let clock: number;
beforeAll(async () => {
  shop = await createApplication();
  db = openDatabase(shop.relayUrl);
});
afterAll(async () => {
  await db[Symbol.asyncDispose]();
  await shop[Symbol.asyncDispose]();
});
beforeEach(async () => {
  await shop.takeEntries();
  clock = 0;
  // Each reading takes a second, so the positions advance with every claim, and a full pass is due after 20 s or more.
  positions = createClaimPositions(
    () => (clock += 1_000),
    () => 20_000,
  );
});

/** Claims and removes entries as a relay would. */
async function take(from: OutboxDatabase = db): Promise<readonly ClaimedEntry[]> {
  const { value } = await withClaim(from, { firstBucket: 0, limit: 200, positions }, async (tx, entries) => {
    tx.defer({
      text: "delete from weir.outbox where ctid = any ($1)",
      values: [entries.map(({ rowId }) => rowId)],
    });
    return entries;
  });
  return value;
}

/** Returns the ids of the next batch. That takes a second pass if the flush of the first has missed a key's oldest entry. */
async function drain(from?: OutboxDatabase): Promise<unknown[]> {
  const entries = await take(from);
  return (entries.length > 0 ? entries : await take()).map(({ event }) => event?.id);
}

/** The outbox, on which `action` happens just before the statement with this name. */
function interrupted(name: string, action: () => Promise<unknown>): OutboxDatabase {
  const interrupt = (tx: Tx): Tx["pipeline"] =>
    vi
      .fn<Tx["pipeline"]>((statements) => tx.pipeline(statements))
      .mockImplementationOnce(async (first) => {
        const at = first.findIndex((statement) => statement.name === name);
        expect(at).toBeGreaterThan(0);
        const results = await tx.pipeline(first.slice(0, at));
        await action();
        return [...results, ...(await tx.pipeline(first.slice(at)))];
      });
  return { ...db, transaction: (work) => db.transaction((tx) => work({ ...tx, pipeline: interrupt(tx) })) };
}

async function relay(id: string): Promise<void> {
  await record(shop.app, { id, subject: id });
  expect(await drain()).toEqual([id]);
}

it("never passes the number of an open transaction, so its key stays in order", async () => {
  using slow = await begin(shop.app);
  await record(slow, { id: "first", subject: "k" });
  await relay("a");
  await relay("b");
  await slow.query("commit");
  await record(shop.app, { id: "second", subject: "k" });
  expect(await drain()).toEqual(["first", "second"]);
  expect(positions.fullPassInMs).toBeLessThan(Infinity);
});

it("passes old numbers beside a reader's snapshot, and finds a requeued entry in the next full pass", async () => {
  using reader = await begin(shop.owner);
  await reader.query("set transaction isolation level repeatable read; select from weir.outbox");
  await relay("a");
  await relay("b");
  await record(shop.app, { id: "requeued" });
  await shop.owner.query("update weir.outbox set seq = 1");
  await relay("c");
  clock += positions.fullPassInMs;
  expect(await drain()).toEqual(["requeued"]);
});

it("moves on even if each entry is committed only after the highest numbers were read", async () => {
  const relayLate = (id: string) => take(interrupted("outbox.writers", () => record(shop.app, { id })));
  const [entry] = await relayLate("a");
  await relayLate("b");
  expect(new Set(positions.current)).toEqual(new Set([BigInt(entry!.seq) + 1n]));
});

it("claims a requeued entry before a newer one of its key in a full pass", async () => {
  await relay("a");
  await relay("b");
  await record(shop.app, { id: "requeued" });
  await shop.owner.query("update weir.outbox set seq = 1");
  await record(shop.app, { id: "newer" });
  clock += positions.fullPassInMs;
  expect(await drain()).toEqual(["requeued", "newer"]);
});

it("does not overtake an entry that is committed between the scan and the claim", async () => {
  await relay("a");
  using slow = await begin(shop.app);
  await record(slow, { id: "first" });
  await record(shop.app, { id: "second" });
  expect(await drain(interrupted("outbox.claim", () => slow.query("commit")))).toEqual(["first", "second"]);
});

it("leaves an entry that is committed after the flush to the next pass, because it may not be durable", async () => {
  await relay("a");
  await record(shop.app, { id: "flushed", subject: "k" });
  const late = interrupted("outbox.claim", () => record(shop.app, { id: "late", subject: "k" }));
  expect(await drain(late)).toEqual(["flushed"]);
  expect(await drain()).toEqual(["late"]);
});

it("is not cut short by the timeouts of the application's database", async () => {
  const timeouts = [
    "statement_timeout",
    "lock_timeout",
    "transaction_timeout",
    "idle_in_transaction_session_timeout",
  ];
  const options = timeouts.map((name) => `-c ${name}=7s`).join(" ");
  await using impatient = openDatabase(`${shop.relayUrl}?options=${encodeURIComponent(options)}`);
  const { value } = await withClaim(impatient, { firstBucket: 0, limit: 1, positions }, (tx) =>
    tx.query({
      text: "select current_setting(name) as value from unnest($1::text[]) as name",
      values: [timeouts],
    }),
  );
  expect(value.rows.map((row) => row["value"])).toEqual(["20s", "0", "0", "20s"]);
});

it("knows the age of an entry, also of one that is committed while the claim runs", async () => {
  const recordOld = (minutes: number): string => `select weir.record_event('t', '/shop');
    update weir.outbox set recorded_at = now() - interval '${minutes} min' where seq = lastval();`;
  const takeAges = async () =>
    (await take()).map(({ recordTime }) => Math.round((Date.now() - recordTime) / 60_000));
  await shop.owner.query(recordOld(30));
  expect(await takeAges()).toEqual([30]);

  // The policy makes the claim wait at its first entry, when its statement already has a snapshot.
  await shop.owner.query(`${recordOld(20)} alter table weir.outbox enable row level security;
    create policy waits on weir.outbox using (pg_advisory_xact_lock_shared(1) is not null)`);
  onTestFinished(
    async () => void (await shop.owner.query("alter table weir.outbox disable row level security")),
  );
  using slow = await begin(shop.owner);
  await slow.query(`${recordOld(10)} select pg_advisory_xact_lock(1)`);
  // No scan is due, so the claim is the first to read the table.
  clock = -60_000;
  const ages = takeAges();
  const waiting =
    "select from pg_stat_activity where datname = current_database() and wait_event = 'advisory'";
  await expect.poll(async () => (await shop.superuser.query(waiting)).rowCount).toBe(1);
  await slow.query("commit");
  expect(await ages).toEqual([20, 10]);
});

it("asks for another pass only if entries are left, or were committed during this one", async () => {
  async function hasMoreAfter(limit: number, during?: () => Promise<unknown>): Promise<boolean> {
    const { hasMore } = await withClaim(db, { firstBucket: 0, limit, positions }, async (tx, entries) => {
      await during?.();
      markPublished(
        tx,
        entries.map((entry) => ({ entry, position: { topic: "t", partition: 0, offset: 0n } })),
      );
    });
    return hasMore;
  }

  for (const id of ["a", "b"]) await record(shop.app, { id });
  expect(await hasMoreAfter(1)).toBe(true);
  expect(await hasMoreAfter(200, () => record(shop.app, { id: "c", subject: "other" }))).toBe(true);
  expect(await hasMoreAfter(200)).toBe(false);
  expect(await shop.count("outbox")).toBe(0);
});

it("takes two round trips for a pass, whether or not it moves the positions", async () => {
  await using stack = new AsyncDisposableStack();
  const pool = stack.adopt(new pg.Pool({ connectionString: shop.relayUrl }), (each) => each.end());
  let roundTrips = 0;
  pool.on("connect", (client) => client.connection.on("readyForQuery", () => (roundTrips += 1)));
  const counted = stack.use(openDatabase(shop.relayUrl, { url: shop.relayUrl, pool }));
  await drain(counted);
  for (const elapsedMs of [0, 60_000, -60_000]) {
    await record(shop.app, { id: "a" });
    [clock, roundTrips] = [clock + elapsedMs, 0];
    expect([await drain(counted), roundTrips]).toEqual([["a"], 2]);
  }
});

it("lets a peek tell whether the outbox is empty, and whether an entry would be announced", async () => {
  expect(await peekOutbox(db)).toEqual({ isEmpty: true, notifies: true });
  await record(shop.app, { id: "a" });
  for (const off of [
    "select weir.set_notify(false)",
    "alter table weir.outbox disable trigger notify_relays",
  ]) {
    await shop.owner.query(off);
    expect(await peekOutbox(db)).toEqual({ isEmpty: false, notifies: false });
    await shop.owner.query("select weir.set_notify(true)");
  }
  expect(await peekOutbox(db)).toEqual({ isEmpty: false, notifies: true });
});
