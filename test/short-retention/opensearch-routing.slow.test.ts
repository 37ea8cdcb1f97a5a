import { expect, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { listIndexLosses } from "#event-store/index.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { MAX_SOURCES } from "#event-store/opensearch/catalog/routes.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";
import { diagnoseOpenSearch } from "#event-store/opensearch/diagnose.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";

import { silentLogger } from "../support/logger.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { shortRule } from "../support/retention.ts";
import {
  appendTo,
  listOverlaps,
  maintain,
  noonOf,
  type Sketch,
  storeOf,
  sumsOf,
  whereSays,
} from "../support/short-retention.ts";
import { type Installation, openInstallation } from "./opensearch.ts";

// An event must have one index whatever happens, because OpenSearch finds a duplicate only within an index.
// `Installation.stored` throws if an event has two documents.

const RULE = shortRule(2, "/api", "/devices/*");
const api = (id: string, day: number, rest?: Partial<Sketch>): Sketch => ({
  id,
  source: "/api",
  time: noonOf(day),
  ...rest,
});

/** Stores an event, and runs `meanwhile` just before the first request of which `isDue` is true. */
async function appendAround(
  weir: Installation,
  sketch: Sketch,
  isDue: (path: string) => boolean,
  meanwhile: () => Promise<void>,
): Promise<void> {
  let hasRun = false;
  const cluster = weir.watched(async ({ path }) => {
    if (hasRun || !isDue(path)) return;
    hasRun = true;
    await meanwhile();
  });
  await appendTo(weir.db, storeOf(weir.db, cluster), [sketch]);
  expect(hasRun).toBe(true);
}

test("a source gets the short retention on every day on which it has no event, also around one in the future", async () => {
  const weir = await openInstallation();
  await weir.append(api("today", 10), api("future", 20), {
    id: "order",
    source: "/orders",
    time: noonOf(11),
  });
  await weir.maintain(RULE, noonOf(10));
  expect(await weir.daysOf("/api")).toEqual(["1-9", "11-19", "21-end"]);
  expect(await weir.daysOf("/devices/*")).toEqual(["1-end"]);
  await weir.append(api("tomorrow", 11), api("beside", 20), {
    id: "device",
    source: "/devices/1",
    time: noonOf(10),
  });
  const long = { today: null, future: null, beside: null, order: null };
  expect(await weir.stored()).toEqual({ ...long, tomorrow: "/api", device: "/devices/*" });
  expect(await whereSays(weir.db, api("future", 20))).toContain("The long retention applies");
  await weir.maintain(RULE, noonOf(25));
  expect(await weir.stored()).toEqual(long);
});

test("so do the sources of a day that has too many to record, and the events that an older release has stored", async () => {
  const weir = await openInstallation();
  await weir.append(api("older", 12));
  await weir.db.pool.query("delete from events.opensearch_day");
  const many = Array.from({ length: MAX_SOURCES + 1 }, (_, at) => ({
    id: `${at}`,
    source: `/${at}`,
    time: noonOf(10),
  }));
  await weir.append(...many);
  expect(await weir.select("select sources from events.opensearch_day")).toEqual([null]);
  await weir.maintain(RULE, noonOf(10));
  expect(await weir.daysOf("/api")).toEqual(["1-9", "11-11", "13-end"]);
});

test("a retry is a duplicate across every change of the rule, by its time, without a time, and by its key", async () => {
  const weir = await openInstallation();
  const extensions = (key: string) => new Map([["weiridempotencykey", key]]);
  const send = (name: string, day: number, retryDay = day) =>
    weir.append(
      api(`${name} plain`, day),
      api(`${name} timeless`, retryDay, { isTimeless: true }),
      api(retryDay === day ? `${name} keyed` : `${name} keyed again`, retryDay, {
        extensions: extensions(name),
      }),
    );
  const expected = (name: string, pattern: string | null) =>
    Object.fromEntries(["plain", "timeless", "keyed"].map((kind) => [`${name} ${kind}`, pattern]));
  await send("before", 10);
  await weir.maintain(RULE, noonOf(10));
  await send("before", 10, 11);
  await send("during", 11);
  for (const rule of [shortRule(2, "/ap*"), KEEP_FOREVER]) {
    await weir.maintain(rule, noonOf(11));
    await send("during", 11, 12);
  }
  await send("after", 13);
  await weir.maintain(RULE, noonOf(13));
  await send("after", 13, 14);
  expect(await weir.stored()).toEqual({
    ...expected("before", null),
    ...expected("during", "/api"),
    ...expected("after", null),
  });
});

test("a worker that is about to write to the long index keeps the day from getting a short one", async () => {
  const weir = await openInstallation();
  await appendAround(
    weir,
    api("slow", 11),
    (path) => path === "/_bulk",
    () => weir.maintain(RULE, noonOf(10)),
  );
  await weir.append(api("slow", 11), api("next", 12));
  expect(await weir.stored()).toEqual({ slow: null, next: "/api" });
});

test("a worker that has not chosen its index yet follows a rule that begins or ends meanwhile", async () => {
  const weir = await openInstallation();
  await weir.append(
    { id: "order", source: "/orders", time: noonOf(11) },
    { id: "other", source: "/orders", time: noonOf(12) },
  );
  await appendAround(
    weir,
    api("first", 11),
    () => true,
    () => weir.maintain(RULE, noonOf(10)),
  );
  const isCreation = (path: string): boolean => path.includes("-short-") && !path.endsWith("_refresh");
  await appendAround(weir, api("second", 12), isCreation, () => weir.maintain(KEEP_FOREVER, noonOf(10)));
  await weir.append(api("first", 11), api("second", 12));
  expect(await weir.stored()).toEqual({ order: null, other: null, first: "/api", second: null });
  expect(
    [...(await readAliases(weir.cluster)).keys()].filter((name) => name.includes("-short-")),
  ).toHaveLength(1);
});

test("a worker cannot commit to a short index that has expired since it wrote there", async () => {
  const weir = await openInstallation();
  await weir.maintain(RULE, noonOf(10));
  const { store } = weir;
  const write: typeof store.write = async (batches) => {
    const commit = await store.write(batches);
    await weir.maintain(RULE, noonOf(20));
    return commit;
  };
  await expect(appendTo(weir.db, { ...store, write }, [api("late", 10)])).rejects.toThrow(
    "Retention removed an index",
  );
  await weir.append(api("late", 10));
  expect(await weir.stored()).toEqual({ late: "/api" });
});

test.each(["storing", "weir migrate"])(
  "after PostgreSQL is restored to before the rule, %s finds the short indices",
  async (first) => {
    const lost = await openInstallation();
    await lost.append(api("early", 9));
    await lost.buildGroups();
    const weir = await lost.backUp();
    await lost.maintain(RULE, noonOf(10));
    const sketches = [api("api", 10), { id: "device", source: "/devices/1", time: noonOf(11) }];
    const events = await lost.append(...sketches);

    if (first === "weir migrate") await setUpOpenSearch(weir.cluster, weir.db, silentLogger);
    else await weir.append(...sketches);
    expect(await weir.store.fetch(weir.db.pool, events.map(fullKeyOf))).toEqual(events);
    await weir.append(...sketches);
    expect(await weir.stored()).toEqual({ early: null, api: "/api", device: "/devices/*" });
    expect(await sumsOf(weir.store)).toEqual({ "/api": [2, 2], "/devices/1": [1, 1] });
    await weir.maintain(RULE, noonOf(20));
    expect(await weir.stored()).toEqual({ early: null });
  },
);

test("after PostgreSQL is restored to before the rule changed, the events stay where the later rule has put them", async () => {
  const lost = await openInstallation();
  await lost.maintain(RULE, noonOf(10));
  const weir = await lost.backUp();
  await lost.maintain(shortRule(2, "/devices/1"), noonOf(10));
  const sketches = [
    api("api", 11),
    ...["1", "2"].map((id) => ({ id, source: `/devices/${id}`, time: noonOf(11) })),
  ];
  await lost.append(...sketches);

  await weir.append(...sketches);
  expect(await weir.stored()).toEqual({ api: null, 1: "/devices/1", 2: null });
  expect(await weir.daysOf("/api")).toEqual(["1-10", "12-end"]);
  expect(await weir.daysOf("/devices/*")).toEqual(["1-10", "12-end"]);
});

test("a short index that has expired since the backup counts as lost, until it expires again", async () => {
  const lost = await openInstallation();
  await lost.maintain(RULE, noonOf(10));
  await lost.append(api("expired", 10), api("kept", 12));
  const weir = await lost.backUp();
  await lost.maintain(RULE, noonOf(13));

  await expect(setUpOpenSearch(weir.cluster, weir.db, silentLogger)).rejects.toThrow("--accept-loss");
  await setUpOpenSearch(weir.cluster, weir.db, silentLogger, { acceptLoss: true });
  await weir.maintain(RULE, noonOf(13));
  expect(await weir.stored()).toEqual({ kept: "/api" });
  expect(await listIndexLosses(weir.db.pool)).toEqual([]);
  expect((await listShortParts(weir.db))[0]).toMatchObject({
    removedBefore: noonOf(10.5),
    removedTypes: "any",
  });
  expect((await weir.store.logFloor("events")).short).toMatchObject([{ offsets: new Map([[0, 1n]]) }]);
});

test("a short index that comes back from a snapshot counts in sums, and expires again", async () => {
  const weir = await openInstallation();
  await weir.maintain(RULE, noonOf(10));
  await weir.append(api("api", 10));
  await weir.buildGroups();
  const keeping = {
    ...weir.cluster,
    request: (request) => (request.method === "DELETE" ? Promise.resolve() : weir.cluster.request(request)),
  } as Cluster;
  await weir.maintain(RULE, noonOf(40), { cluster: keeping });
  expect(await weir.stored()).toEqual({});

  await setUpOpenSearch(weir.cluster, weir.db, silentLogger);
  expect(await sumsOf(weir.store)).toEqual({ "/api": [1, 1] });
  await weir.maintain(RULE, noonOf(40));
  expect(await sumsOf(weir.store)).toEqual({});
  expect(await listOverlaps(weir.db)).toEqual([]);
});

test("an index keeps its sources when it is taken over or created again, and one that would hide events is refused", async () => {
  const lost = await openInstallation();
  const weir = await lost.backUp();
  const other = await lost.backUp();
  await lost.maintain(RULE, noonOf(10));
  await lost.append(api("api", 10));
  const [, index] = [...(await readAliases(lost.cluster))].find(([name]) => name.includes("-short-"))!;
  await lost.cluster.request({ method: "DELETE", path: `/${index}` });
  await setUpOpenSearch(lost.cluster, lost.db, silentLogger, { acceptLoss: true });
  await lost.append(api("again", 10));

  await weir.db.pool.query("update admin.cursor_key set key = sha256(key)");
  await setUpOpenSearch(weir.cluster, weir.db, silentLogger, { takeOver: true });
  expect(await weir.stored()).toEqual({ again: "/api" });

  // As if the two indices came from snapshots of different times.
  await other.db.pool.query("insert into events.opensearch_day values ($1, null)", [
    Math.floor(noonOf(10) / 86_400_000),
  ]);
  await other.db.pool.query("update admin.cursor_key set key = sha256(key)");
  await other.append(api("hidden", 10));
  await expect(setUpOpenSearch(other.cluster, other.db, silentLogger)).rejects.toThrow(
    /-short-\S+ has events of \/api/,
  );
});

test("the short retention does not begin while a process of Weir 0.14 is connected", async () => {
  const weir = await openInstallation();
  await weir.db.pool.query("update migration.minimum_version set version = '0.14.0', feature_level = 34");
  // Such a process's sessions lack the lock with which a newer process shows its level.
  const older = await weir.db.pool.connect();
  using _ = { [Symbol.dispose]: () => older.release(true) };
  await older.query("select pg_advisory_unlock_all(); set application_name = 'weir worker'");
  await weir.maintain(RULE, noonOf(10));
  expect(await weir.daysOf("/api")).toEqual([]);
  await older.query("set application_name = ''");
  // A worker that has seen the older process waits a minute for it to return.
  await using ofNewWorker = openDatabase(weir.url, { settings: USES_OPENSEARCH });
  await maintain(ofNewWorker, RULE, noonOf(10), { cluster: weir.cluster });
  expect(await weir.daysOf("/api")).toEqual(["1-end"]);
  expect(await weir.select("select version from migration.minimum_version")).toEqual(["0.15.0"]);
});

test("nor does it begin in a cluster that has no room for its indices, which the doctor reports", async () => {
  const weir = await openInstallation();
  // A node takes 1,000 shards, and the rule needs ten indices.
  const config = { ...weir.cluster.config, shards: 100 };
  await weir.maintain(KEEP_FOREVER, noonOf(10));
  await expect(weir.maintain(RULE, noonOf(10), { cluster: { ...weir.cluster, config } })).rejects.toThrow(
    "The short retention needs 1000 more",
  );
  expect(await weir.daysOf("/api")).toEqual([]);
  const findingWith = async (settings: typeof config) =>
    (await diagnoseOpenSearch(settings, weir.db)).find(({ check }) => check === "OpenSearch short retention");
  expect(await findingWith(config)).toMatchObject({ status: "problem" });
  expect(await findingWith(weir.cluster.config)).toMatchObject({ status: "ok" });
});
