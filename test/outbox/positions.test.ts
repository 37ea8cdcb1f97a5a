import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";

import { claimEntries } from "#postgres/outbox/claims.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import { peekOutbox } from "#postgres/outbox/status.ts";

import { type ClaimPositions, createClaimPositions } from "../../workers/outbox/positions.ts";
import { type Application, begin, createApplication, record } from "./application.ts";
import { openDatabase } from "./relays.ts";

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
  positions = createClaimPositions(() => (clock += 1_000));
});

/** Claims and removes entries as a relay would, and returns their ids. */
function drain(): Promise<unknown[]> {
  return db.transaction(async (tx) => {
    const from = await positions.next(tx);
    const entries =
      from === undefined ? [] : await claimEntries(tx, { firstBucket: 0, limit: 200, positions: from });
    await tx.query({
      text: "delete from weir.outbox where ctid = any ($1)",
      values: [entries.map(({ rowId }) => rowId)],
    });
    return entries.map(({ event }) => event?.id);
  });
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
  async function relayLate(id: string): Promise<{ seq: bigint; from: readonly bigint[] }> {
    return db.transaction(async (tx) => {
      let isFirst = true;
      const query = async (statement: Parameters<typeof tx.query>[0]): Promise<unknown> => {
        const result = await tx.query(statement);
        if (isFirst) await record(shop.app, { id });
        isFirst = false;
        return result;
      };
      const from = (await positions.next({ ...tx, query } as typeof tx))!;
      const [entry] = await claimEntries(tx, { firstBucket: 0, limit: 1, positions: from });
      await tx.query({ text: "delete from weir.outbox where ctid = $1", values: [entry!.rowId] });
      return { seq: BigInt(entry!.seq), from };
    });
  }

  const { seq } = await relayLate("a");
  const { from } = await relayLate("b");
  expect(new Set(from)).toEqual(new Set([seq + 1n]));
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
