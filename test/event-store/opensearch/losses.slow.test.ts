import { randomUUID } from "node:crypto";
import { describe, expect, onTestFinished, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { acknowledgeIndexLosses } from "#event-store/index.ts";
import { type Cluster, type Request } from "#event-store/opensearch/cluster.ts";
import { findIndexProblem } from "#event-store/opensearch/diagnose.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { createAliasedIndex, readAliases } from "#event-store/opensearch/indices.ts";
import { indexDefinition } from "#event-store/opensearch/mapping.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { silentLogger } from "../../support/logger.ts";
import { expire } from "../../support/persist.ts";
import { sketchEvent } from "../../support/postgres/fixture.ts";
import { checkLosses, loseEvents, useOpenSearch } from "./fixture.ts";

const daysAgo = (days: number): Date => new Date(Date.now() - days * 86_400_000);

/** A database and indices for the tests of one `describe`, and what those tests do with them. */
function useStore() {
  const suite = useOpenSearch({ shards: 2 });
  const store = () => createOpenSearchStore(suite.cluster, suite.db);
  /** Writes the documents, but does not commit. */
  const begin = (...events: StoredEvent[]) => store().write([{ events, logSince: "-infinity" }]);
  /** OpenSearch does this every ten seconds. Until then, an index's total leaves out its newest documents. */
  const refresh = () =>
    suite.cluster.request({ method: "POST", path: `/${suite.cluster.config.indexPrefix}-*/_refresh` });
  return {
    suite,
    store,
    begin,
    commit: async (...events: StoredEvent[]) => transaction(suite.db, await begin(...events)),
    check: (cluster: Cluster = suite.cluster) => checkLosses(cluster, suite.db),
    send: (method: Request["method"], path: string, body?: object) =>
      suite.cluster.request({ method, path, ...(body && { body }) }),
    /** A connection that calls `before` ahead of each request. */
    watched: (before: (request: Request) => unknown): Cluster => ({
      ...suite.cluster,
      async request(request, signal) {
        await before(request);
        return suite.cluster.request(request, signal);
      },
    }),
    /** Makes the commits so far look like those of Weir 0.11, which counted nothing. */
    forgetCounts: async () => {
      await suite.db.pool.query(
        "update events.opensearch_offsets set events = 0; update events.opensearch_index set count_adjustment = 0",
      );
      await refresh();
    },
    refresh,
  };
}

/** Returns a function that makes the next record of a new topic. */
function newLog(time: Date = new Date()): (sketch?: object) => StoredEvent {
  const topic = randomUUID();
  let offset = 0n;
  return (sketch) => sketchEvent({ topic, offset: offset++, time: time.toISOString(), ...sketch });
}

const idsOf = (...events: StoredEvent[]) => events.map(({ event }) => event.id);

describe("a loss", () => {
  const { suite, begin, commit, check, send, forgetCounts } = useStore();

  test("is reported although no check has seen the events, and only storing them again clears it", async () => {
    const next = newLog();
    const [kept, first, second] = [next(), next(), next()];
    await commit(kept, first, second);
    const index = await loseEvents(suite.cluster, ...idsOf(first, second));
    await commit(next(), next(), next());
    await begin(next({ partition: 1 }));
    expect(await check()).toEqual({ [index]: 2 });
    // The last batch of a reread has new events too.
    await commit(kept, first, next(), next());
    expect(await check()).toEqual({ [index]: 1 });
    await commit(second);
    expect(await check()).toEqual({});
  });

  test("is reported for events that an earlier release stored, and again after an acknowledgement", async () => {
    const next = newLog(daysAgo(100));
    const [first, second] = [next(), next()];
    await commit(first, second);
    await forgetCounts();
    expect(await check()).toEqual({});
    const name = await loseEvents(suite.cluster, ...idsOf(first));
    expect(await check()).toEqual({ [name]: 1 });
    expect(await acknowledgeIndexLosses(suite.db.pool)).toEqual([{ name, missing: 1 }]);
    expect(await check()).toEqual({});
    await loseEvents(suite.cluster, ...idsOf(second));
    expect(await check()).toEqual({ [name]: 1 });
    await acknowledgeIndexLosses(suite.db.pool);
  });

  test("lasts while its index is closed or missing, and grows if the index is created again", async () => {
    const next = newLog(daysAgo(200));
    const lost = next();
    await commit(lost, next(), next());
    const name = await loseEvents(suite.cluster, ...idsOf(lost));
    const index = (await readAliases(suite.cluster)).get(name)!;
    await check();
    await send("POST", `/${index}/_close`);
    expect(await check()).toEqual({ [name]: 1 });
    await send("DELETE", `/${index}`);
    expect(await check()).toEqual({ [name]: 1 });
    await suite.db.pool.query("insert into events.opensearch_store (index_prefix) values ($1)", [
      suite.cluster.config.indexPrefix,
    ]);
    await setUpOpenSearch(suite.cluster, suite.db, silentLogger, { acceptLoss: true });
    expect(await check()).toEqual({ [name]: 3 });
  });
});

describe("an expired index that a snapshot has brought back", () => {
  const { suite, store, commit, send, refresh } = useStore();

  test("counts as detached while another index has its days, so that erasures report it", async () => {
    const time = daysAgo(200);
    await commit(newLog(time)());
    const day = time.toISOString().slice(0, 10).replaceAll("-", ".");
    const name = `${suite.cluster.config.indexPrefix}-events-${day}-${day}`;
    await createAliasedIndex(suite.cluster, suite.db, { name, pattern: null });
    // Every new index is empty and unlisted for a moment.
    expect((await store().usage()).detached.count).toBe(0);

    await send("POST", `/${name}/_doc`, {});
    await refresh();
    await setUpOpenSearch(suite.cluster, suite.db, silentLogger);
    expect((await store().usage()).detached.count).toBe(1);
  });
});

describe("no loss is reported", () => {
  const { suite, store, begin, commit, check, send, watched, forgetCounts, refresh } = useStore();

  test("for duplicates, or for a batch that commits twice or long after it was written", async () => {
    const next = newLog();
    const [original, late] = [next(), next({ partition: 1 })];
    const batch = [original, next({ id: original.event.id }), next()];
    const attempts = [await begin(...batch), await begin(...batch)];
    await Promise.all(attempts.map((attempt) => transaction(suite.db, attempt)));
    await transaction(suite.db, attempts[0]!);
    const slow = await begin(late);
    expect(await check()).toEqual({});
    await commit(next({ id: late.event.id }));
    await transaction(suite.db, slow);
    expect(await check()).toEqual({});
  });

  test("for a document whose offset is skipped, and read later", async () => {
    const next = newLog(daysAgo(50));
    const skipped = next();
    await begin(skipped);
    await commit(next({ time: new Date().toISOString() }));
    await refresh();
    expect(await check()).toEqual({});
    await commit(skipped);
    expect(await check()).toEqual({});
  });

  test("if another worker finds more uncounted events during the count", async () => {
    const next = newLog(daysAgo(75));
    await commit(next());
    await forgetCounts();
    let hasRaced = false;
    const slow = watched(async ({ path }) => {
      if (path !== "/_msearch" || hasRaced) return;
      hasRaced = true;
      await commit(next());
      await forgetCounts();
      await check();
    });
    expect([await check(slow), hasRaced]).toEqual([{}, true]);
  });

  test("after an erasure, a merge and reopening, and an unchanged index is not searched", async () => {
    const next = newLog(daysAgo(100));
    const erased = next({ data: Buffer.from("secret") });
    await commit(erased, next());
    await transaction(suite.db, (tx) => store().erase(tx, [{ ...fullKeyOf(erased), eraseTime: Date.now() }]));
    expect(await check()).toEqual({});
    for (const action of [
      "_flush",
      "_forcemerge?max_num_segments=1",
      "_close",
      "_open?wait_for_active_shards=1",
    ]) {
      await send("POST", `/${suite.cluster.config.indexPrefix}-*/${action}`);
      expect(await check()).toEqual({});
    }
    const paths: string[] = [];
    await check(watched(({ path }) => paths.push(path)));
    expect(paths).not.toContain("/_msearch");
  });

  test("if retention removes an index during the count, and a late event creates it again", async () => {
    const next = newLog(daysAgo(300));
    await commit(next(), next());
    await forgetCounts();
    const { cluster, db } = suite;
    const telemetry = createTelemetry(silentLogger);
    const maintenance = createOpenSearchMaintenance({ cluster, db, telemetry, log: silentLogger });
    const racing = watched(
      ({ path }) => path === "/_msearch" && expire(db, daysAgo(250), { store: maintenance, events: store() }),
    );
    const before = (await readAliases(cluster)).size;
    expect(await check(racing)).toEqual({});
    expect((await readAliases(cluster)).size).toBe(before - 1);
    await commit(next());
    expect(await check()).toEqual({});
  });
});

describe("settings that lose events", () => {
  const { suite, store, commit, send } = useStore();
  const problem = () => findIndexProblem(suite.cluster, suite.db);

  /** Creates something in the cluster under the suite's prefix, until the test ends. */
  async function create(kind: string, body: object): Promise<string> {
    const name = suite.cluster.config.indexPrefix;
    await send("PUT", `/${kind}/${name}`, body);
    onTestFinished(async () => void (await send("DELETE", `/${kind}/${name}`)));
    return name;
  }
  const createDropping = () => create("_ingest/pipeline", { processors: [{ drop: {} }] });

  /** Stores an event in an index of its own, and returns that index with its alias. */
  async function newIndex(days: number): Promise<readonly [alias: string, index: string]> {
    const before = await readAliases(suite.cluster);
    await commit(newLog(daysAgo(days))());
    return [...(await readAliases(suite.cluster))].find(([alias]) => !before.has(alias))!;
  }

  test.each([
    [40, { enabled: false }],
    [80, { excludes: ["text"] }],
  ])("a new index overrides a template (%i: %j)", async (days, source) => {
    const hiding = { request_processors: [{ filter_query: { query: { match_none: {} } } }] };
    await create("_template", {
      index_patterns: [`${suite.cluster.config.indexPrefix}-*`],
      settings: {
        "translog.durability": "async",
        default_pipeline: await createDropping(),
        final_pipeline: suite.cluster.config.indexPrefix,
        "search.default_pipeline": await create("_search/pipeline", hiding),
      },
      mappings: { _source: source },
    });
    const event = newLog(daysAgo(days))({ data: Buffer.from("payload") });
    await commit(event);
    expect(await store().get({ ...event.event, time: undefined }, ALL_EVENTS)).toMatchObject({ event });
    expect(await problem()).toBeUndefined();
  });

  test("a dropped document is not written, and the remedy for an existing index works", async () => {
    const [, index] = await newIndex(120);
    const settings = { final_pipeline: await createDropping(), "translog.durability": "ASYNC" };
    await send("PUT", `/${index}/_settings`, settings);
    const event = newLog(daysAgo(120))();
    await expect(commit(event)).rejects.toThrow("An ingest pipeline of OpenSearch dropped an event");

    const { message, remedy } = (await problem())!;
    expect(message).toBe(`These indices have settings that can lose or hide events: ${index}.`);
    const corrections = JSON.parse(/\{.*\}/.exec(remedy!)![0]) as object;
    expect(corrections).toEqual({ "index.final_pipeline": "_none", "index.translog.durability": "request" });
    await send("PUT", `/${index}/_settings`, corrections);
    expect(await problem()).toBeUndefined();
    expect(await commit(event)).toMatchObject([{ written: [event] }]);
  });

  test("a closed index is reported by name", async () => {
    const [, index] = await newIndex(160);
    await send("POST", `/${index}/_close`);
    expect((await problem())?.message).toMatch(new RegExp(`are closed.*: ${index}\\.$`));
    await send("POST", `/${index}/_open`);
    expect(await problem()).toBeUndefined();
  });

  test("an existing index is reported if its _source lacks Weir's fields, and setting up only warns", async () => {
    const [alias, index] = await newIndex(200);
    const { cluster, db } = suite;
    await db.pool.query("insert into events.opensearch_store (index_prefix) values ($1)", [
      cluster.config.indexPrefix,
    ]);
    for (const [source, isHarmful] of [
      [{ enabled: false }, true],
      [{ excludes: ["text"] }, true],
      [{ excludes: ["attr*"] }, true],
      [{ excludes: ["password", "*.secret"] }, false],
    ] as const) {
      const { settings, mappings } = indexDefinition(cluster.config);
      await send("DELETE", `/${index}`);
      await send("PUT", `/${index}`, {
        settings,
        mappings: { ...mappings, _source: source },
        aliases: { [alias]: {} },
      });
      const warnings: string[] = [];
      await setUpOpenSearch(cluster, db, { ...silentLogger, warn: (text) => void warnings.push(text) });
      const warning = expect.stringMatching(`do not keep whole events.*${index}`);
      expect(warnings).toEqual(isHarmful ? [warning] : []);
      expect((await problem()) !== undefined).toBe(isHarmful);
    }
  });
});
