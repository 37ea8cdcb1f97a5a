import { expect, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { forecastFullDay } from "#core/store/forecast.ts";
import { type Cursor } from "#core/store/search.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { listIndexLosses } from "#event-store/index.ts";
import { checkShortShardSize } from "#event-store/opensearch/diagnose-limits.ts";
import { createOpenSearchMaintenance } from "#event-store/opensearch/index.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { accountFor } from "#postgres/accounting/log-audit.ts";
import { transaction } from "#postgres/db/tx.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";
import { eventHash } from "#postgres/schema/keys.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { noteRemovals } from "../../server/retention/schedule.ts";
import { createMeasurePlan } from "../../workers/retention/plan.ts";
import { silentLogger } from "../support/logger.ts";
import { shortRule } from "../support/retention.ts";
import { DAY_MS, HOUR_MS, MONTH, noonOf, sumsOf } from "../support/short-retention.ts";
import { type Installation, openInstallation } from "./opensearch.ts";

const RULE = shortRule(2, "/api", "/devices/*");
const NEVER = new AbortController().signal;
const NOON = noonOf(10);
const DAY = { from: MONTH + 9 * DAY_MS, before: MONTH + 10 * DAY_MS };
/** The first moment at which that day has expired. */
const LATER = DAY.before + 2 * DAY_MS;

async function openWithRule(): Promise<Installation> {
  const weir = await openInstallation();
  await weir.maintain(RULE, NOON);
  await weir.buildGroups();
  return weir;
}

async function countShortIndices({ cluster }: Installation): Promise<number> {
  return [...(await readAliases(cluster)).keys()].filter((name) => name.includes("-short-")).length;
}

function audit({ db, store }: Installation, to: bigint): ReturnType<typeof accountFor> {
  const range = { group: "persist", topic: "events", partition: 0, from: 0n, to, logSince: "-infinity" };
  return accountFor(db, store, range, NEVER);
}

test("a day's index goes when all of it has expired, which its part records as on PostgreSQL", async () => {
  const weir = await openWithRule();
  const late = DAY.before + HOUR_MS;
  await weir.append(
    { id: "order", source: "/orders", time: NOON },
    { id: "last", source: "/api", time: DAY.before - 1, type: "request", acceptTime: late },
    { id: "next", source: "/api", time: DAY.before },
  );
  await weir.maintain(RULE, LATER - 1);
  expect(Object.keys(await weir.stored())).toEqual(["last", "next", "order"]);
  await weir.maintain(RULE, LATER);
  expect(Object.keys(await weir.stored())).toEqual(["next", "order"]);
  expect(await countShortIndices(weir)).toBe(1);
  expect(await weir.store.logFloor("events")).toMatchObject({
    offsets: new Map(),
    short: [{ pattern: "/api", removedTypes: ["request"], offsets: new Map([[0, 2n]]) }],
  });
  expect(await weir.store.retained("events")).toMatchObject({ hasRemovedEvents: false });
  expect((await readExpiredTimes(weir.db, NEVER)).lastReceived).toEqual({ short: late });
  expect((await listShortParts(weir.db)).slice(0, 2)).toMatchObject([
    { pattern: "/api", expiredBefore: DAY.before, removedBefore: DAY.before, removedTypes: ["request"] },
    { pattern: "/devices/*", expiredBefore: DAY.before, removedBefore: undefined, removedTypes: [] },
  ]);
  expect(await sumsOf(weir.store)).toEqual({ "/api": [1, 1], "/orders": [1, 1] });
  expect(await listIndexLosses(weir.db.pool)).toEqual([]);
});

test("a removal that an old release did not record is not forgotten", async () => {
  const weir = await openWithRule();
  await weir.append({ id: "api", source: "/api", time: NOON });
  await weir.db.pool.query(
    "insert into events.log_floor (topic, partition, log_since, next_offset, receive_time) values ('events', 1, '-infinity', 5, now())",
  );
  await weir.maintain(RULE, LATER);
  expect(await weir.store.retained("events")).toMatchObject({ hasRemovedEvents: true });
});

test("a late event has the short retention and its grace period, until its whole month has expired", async () => {
  const weir = await openWithRule();
  await weir.maintain(RULE, LATER);
  await weir.append({ id: "late", source: "/api", time: NOON, acceptTime: LATER });
  await weir.maintain(RULE, LATER + 1, { graceMs: HOUR_MS });
  expect(await weir.stored()).toEqual({ late: "/api" });
  await weir.maintain(RULE, noonOf(40));
  await weir.append({ id: "import", source: "/api", time: NOON });
  expect(await weir.stored()).toEqual({ import: null });
});

test("a removal that is interrupted at any request leaves every event stored or on record, and is finished later", async () => {
  const weir = await openWithRule();
  await weir.append(
    { id: "order", source: "/orders", time: NOON },
    { id: "api", source: "/api", time: NOON },
  );
  const outcomes = new Set<string>();
  for (let allowed = 0; (await countShortIndices(weir)) > 0; allowed++) {
    let left = Infinity;
    const cluster = weir.watched(({ lines = "", method }) => {
      // The first search for offsets begins the removal.
      if (left === Infinity && lines.includes('"offset":"asc"')) left = allowed;
      if (left-- <= 0 || (method === "DELETE" && !outcomes.has("order"))) throw new Error("Killed");
    });
    await weir.maintain(RULE, LATER, { cluster }).catch((error: Error) => {
      if (error.message !== "Killed") throw error;
    });
    const ids = Object.keys(await weir.stored());
    outcomes.add(ids.join());
    expect(await audit(weir, 2n)).toMatchObject({ unaccounted: 0n });
    expect(Object.keys(await sumsOf(weir.store))).toHaveLength(ids.length);
    expect((await listShortParts(weir.db))[0]!.removedBefore).toBe(
      ids.includes("api") ? undefined : DAY.before,
    );
  }
  expect([...outcomes]).toEqual(["api,order", "order"]);
  expect(await audit(weir, 2n)).toMatchObject({ stored: 1n, expired: 1n });
});

test("keys and the records of unsuccessful deliveries go with their own events, not with others of the same time and id", async () => {
  const weir = await openWithRule();
  const keyed = (key: string) => ({ time: NOON, extensions: new Map([["weiridempotencykey", key]]) });
  const events = await weir.append(
    { id: "api", source: "/api", isTimeless: true, ...keyed("a") },
    { id: "ordér", source: "/orders", isTimeless: true, ...keyed("b") },
    { id: "ordér", source: "/api", time: NOON },
  );
  const hashes = events.map(({ event }) => eventHash(event));
  await weir.db.pool.query(
    "insert into delivery.unsuccessful select $2, now(), unnest($1::uuid[]), 1, enum_first(null::delivery.outcome)",
    [hashes, new Date(NOON)],
  );
  // The key of an event whose document is still being written.
  const pending = eventHash({ source: "/orders", id: "pending" });
  await weir.db.pool.query("insert into events.timeless_key values ($1, $2)", [pending, new Date(NOON)]);
  await weir.maintain(RULE, LATER);
  const hash = "replace(event_hash::text, '-', '')";
  const keys = await weir.select(`select coalesce(event_id, ${hash}) from events.timeless_key`);
  expect(new Set(keys)).toEqual(new Set(["ordér", hashes[1], pending]));
  expect(await weir.select(`select ${hash} from delivery.unsuccessful`)).toEqual([hashes[1]]);
});

test("the long retention takes the short indices of a source that has left the list", async () => {
  const weir = await openWithRule();
  await weir.append(
    { id: "api", source: "/api", time: NOON },
    { id: "recent", source: "/orders", time: Date.now() - 1_000 },
  );
  await weir.maintain(KEEP_FOREVER, noonOf(20));
  expect(await weir.stored()).toEqual({ api: "/api", recent: null });
  await weir.maintain({ age: { months: 0, days: 1 }, drop: true }, Date.now());
  expect(await weir.stored()).toEqual({ recent: null });
  expect(await countShortIndices(weir)).toBe(0);
  expect(await audit(weir, 2n)).toMatchObject({ stored: 1n, expired: 1n, unaccounted: 0n });
  expect((await weir.store.logFloor("events")).offsets).toEqual(new Map([[0, 1n]]));
});

test("reads are in the order of time although several indices have a day, and an erasure finds each", async () => {
  const weir = await openWithRule();
  const sources = ["/api", "/orders", "/devices/1"];
  const sketches = Array.from({ length: 12 }, (_, at) => ({
    id: `${at}`,
    source: sources[at % 3]!,
    time: NOON + at * 4 * HOUR_MS,
  }));
  const events = await weir.append(...sketches);
  const ids = sketches.map(({ id }) => id);
  const { store, db } = weir;
  const query = { filter: undefined, now: Date.now(), visibility: ALL_EVENTS };
  for (const order of ["time", "time desc"] as const) {
    const expected = order === "time" ? ids : ids.toReversed();
    for (const budgetMs of [undefined, 0]) {
      const paged: string[] = [];
      let after: Cursor | undefined;
      do {
        const page = await store.page({ ...query, order, after, size: 5, budgetMs });
        paged.push(...page.events.map(({ event }) => event.id));
        after = page.next?.after;
      } while (after !== undefined);
      expect(paged).toEqual(expected);
    }
    const exported = await Array.fromAsync(store.export({ ...query, order, after: undefined }));
    expect(exported.flatMap((page) => page.events.map(({ event }) => event.id))).toEqual(expected);
  }
  const start = { occurredAt: 0n, source: "", eventId: "" };
  const keys = await transaction(db, (tx) => store.listKeys(tx, { after: start, before: undefined }, 7));
  expect(keys.map(({ eventId }) => eventId)).toEqual(ids.slice(0, 7));
  expect((await store.usage()).oldestTime).toBe(BigInt(NOON) * 1_000n);

  const erased = events.slice(0, 3).map((event) => ({ ...fullKeyOf(event), eraseTime: Date.now() }));
  await transaction(db, (tx) => store.erase(tx, erased));
  expect((await store.fetch(db.pool, erased)).map((each) => each!.event.data)).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

test("the doctor names a short index whose shards are too large", async () => {
  const weir = await openWithRule();
  await weir.append({ id: "api", source: "/api", time: NOON });
  expect(await checkShortShardSize(weir.cluster, weir.db)).toEqual([]);
  expect(await checkShortShardSize(weir.cluster, weir.db, 100)).toMatchObject([
    { message: expect.stringContaining("-short-") },
  ]);
});

test("more keys than one page holds are deleted, also if they share their time", async () => {
  const weir = await openWithRule();
  const sketches = Array.from({ length: 5_500 }, (_, at) => ({
    id: `${at}`,
    source: at % 100 === 0 ? "/orders" : "/api",
    time: NOON + (at % 2),
    isTimeless: true,
  }));
  await weir.append(...sketches);
  await weir.maintain(RULE, LATER);
  expect(await weir.select("select count(*)::int from events.timeless_key")).toEqual([55]);
});

test("status names the space that will be freed, which does not count as the database's", async () => {
  const weir = await openWithRule();
  await weir.append({ id: "api", source: "/api", time: NOON });
  const { db, cluster, store } = weir;
  const maintenance = createOpenSearchMaintenance({
    cluster,
    db,
    log: silentLogger,
    telemetry: createTelemetry(silentLogger),
  });
  const plan = (await createMeasurePlan(db, maintenance, store)(NEVER))!;
  expect(noteRemovals(plan, await listShortParts(db), NOON)[0]!.message).toMatch(
    /^The short retention will delete [1-9].* the events of \/api/,
  );
  const outlook = { now: LATER, bytes: 100, capacity: 101, bytesPerDay: 1, retention: plan };
  expect(forecastFullDay(outlook)).toBe(LATER);
});
