import { beforeAll, describe, expect, test, vi } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Continuation } from "#core/store/search.ts";
import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type Cluster, type Request } from "#event-store/opensearch/cluster.ts";
import { indexDefinition } from "#event-store/opensearch/mapping.ts";
import { createOpenSearchReader, type OpenSearchReader } from "#event-store/opensearch/reader.ts";
import { SHARD_VALUES } from "#event-store/opensearch/search/facets.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import { addIndex } from "#event-store/opensearch/catalog/indices.ts";

import { type EventSketch, sketchEvent } from "../../support/postgres/fixture.ts";
import { NOW } from "../../support/event-store/filter-values.ts";
import { createOracle, offsetsOf, type Oracle } from "../../support/event-store/fixture.ts";
import { useOpenSearch } from "./fixture.ts";

// What the conformance suite cannot show: the limits of the index, large results, and a cluster that fails.

const suite = useOpenSearch();
const ALL = { visibility: ALL_EVENTS, filter: undefined, now: NOW, order: "time", after: undefined } as const;
const DAY_MS = 86_400_000;

const readerOf = (cluster: Cluster = suite.cluster): OpenSearchReader =>
  createOpenSearchReader(cluster, suite.db);

async function write(sketches: readonly EventSketch[]): Promise<readonly StoredEvent[]> {
  const events = sketches.map(sketchEvent);
  const writer = createOpenSearchWriter(suite.cluster, suite.db);
  await transaction(suite.db, await writer.write([{ events, logSince: "-infinity" }]));
  return events;
}

describe("values at the limits of the index", () => {
  const long = `start${"x".repeat(4_090)}😀middle${"y".repeat(40_000)}end`;
  const name = "n".repeat(3_000);
  const payloads = [
    { text: long },
    { text: long.slice(0, 4_095) },
    { text: "ab".repeat(300) },
    { text: "a?b\\c*d" },
    { "a.b": 1, "a=n": 2, "a[]": 3 },
    { a: { b: 1 }, negative: -1.25 },
    { a: [3, [4]], negative: -1.2 },
    { [name]: { [name]: { [name]: 1 } }, text: "behind a long path" },
    { [name]: Array.from({ length: 400 }, (_, at) => at) },
  ];
  let matching: Oracle;
  beforeAll(async () => {
    const json = payloads.map((payload) => JSON.stringify(payload));
    const sketches = [...json, '{"text":"unsearchable v2","n":1e999}'].map((text, at) => ({
      topic: "limits",
      source: "/limits",
      offset: BigInt(at),
      subject: at === 0 ? long : undefined,
      datacontenttype: "application/json",
      data: Buffer.from(text),
    }));
    matching = createOracle(await write(sketches));
  });

  test.each<readonly [string, string, readonly number[]]>([
    ["the end of a long string", 'data.text = "*end"', [0]],
    ["the middle of a long subject", 'subject = "*😀mid*"', [0]],
    ["the place where a string is cut", 'data.text = "*xx"', [1]],
    ["the negation of a pattern", 'data.text:* data.text != "*middle*"', [1, 2, 3, 7]],
    ["a long operand", `data.text >= "start${"x".repeat(3_900)}"`, [0, 1]],
    ["a long prefix", `data.text = "start${"x".repeat(3_900)}*d"`, [0]],
    ["a long run", `data.text = "*${"x".repeat(3_900)}*"`, [0, 1]],
    ["many stars", `data.text = "${"*ab".repeat(200)}"`, [2]],
    ["the largest pattern that OpenSearch gets", `data.text = "${`*${"ab".repeat(8)}`.repeat(8)}"`, [2]],
    ["wildcards as text", String.raw`data.text = "*?b\\c\**"`, [3]],
    ["a name with a dot", 'data."a.b" = 1', [4]],
    ["a path with a dot", "data.a.b = 1", [5]],
    ["a name that looks like a leaf", "data.a:*", [5, 6]],
    ["a name with brackets", "data.a[*] = 3", [6]],
    ["an index", "data.a[1][0] = 4 NOT data.a[1] = 3", [6]],
    ["negative numbers", "data.negative < -1.2", [5]],
    ["a payload with too long a path", 'data.text = "behind*"', [7]],
    ["a payload with too many leaves", `data.${name}[*] = 399`, [8]],
    ["the words of a payload that is not searchable", "unsearchable NOT v2", [9]],
    [
      "the most conditions",
      `NOT (${Array.from({ length: 61 }, (_, at) => `"aa bb cc dd ee w${at}"`).join(" OR ")}) subject:*`,
      [0],
    ],
  ])("%s", async (_, text, offsets) => {
    const query = { ...ALL, filter: filterOf(`source = "/limits" ${text}`) };
    expect(offsetsOf(matching(query.filter))).toEqual(offsets.map(BigInt));
    expect(offsetsOf((await readerOf().page({ ...query, size: 20 })).events)).toEqual(offsets.map(BigInt));
    expect((await readerOf().count({ ...query, limit: 20 })).value).toBe(offsets.length);
  });

  test("a facet that lacks an oversized value is capped", async () => {
    const sketchOf = (source: string, value: string, offset: bigint) => ({
      topic: "facets",
      source,
      offset,
      subject: value,
      extensions: new Map([
        ["tags", value],
        ["region", value],
      ]),
    });
    await write([
      sketchOf("/short", "a", 0n),
      sketchOf("/oversized", "a", 1n),
      sketchOf("/oversized", long, 2n),
    ]);
    const cappedIn = async (source: string) => {
      const fields = ["type", "subject", "tags", "ext.region"] as const;
      const { value } = await readerOf().facets({
        ...ALL,
        filter: filterOf(`source = "${source}"`),
        fields,
        values: 9,
      });
      return value.filter(({ capped }) => capped).map(({ field }) => field);
    };
    expect(await cappedIn("/short")).toEqual([]);
    expect(await cappedIn("/oversized")).toEqual(["subject", "tags", "ext.region"]);
  });

  test("types are found by a text of any length", async () => {
    const types = ["1", "2"].map((end) => `${"t".repeat(900)}${end}`);
    await write(types.map((type, at) => ({ topic: "types", type, offset: BigInt(at) })));
    const query = {
      visibility: ALL_EVENTS,
      after: "",
      containing: types[1]!.toUpperCase(),
      limit: 1,
      since: 0n,
    };
    expect(await readerOf().listTypes(query)).toEqual(new Map([[types[1], 1]]));
  });
});

describe("many events", () => {
  const topic = "many";
  const count = SHARD_VALUES + 200;
  const start = Date.now() - 200 * DAY_MS;
  const filter = filterOf('source = "/many"');
  /** Each of 130 partitions has events at its first offsets. The last event is far beyond, and in another index. */
  let events: readonly StoredEvent[];
  beforeAll(async () => {
    events = await write(
      Array.from({ length: count + 1 }, (_, at) => ({
        topic,
        source: "/many",
        type: `t${at % 2}`,
        subject: `s${at}`,
        extensions: new Map([["tags", `t${at}`]]),
        time: new Date(at < count ? start - (start % DAY_MS) + at : start + 100 * DAY_MS).toISOString(),
        partition: at % 130,
        offset: at < count ? BigInt(Math.floor(at / 130)) : 50_000n,
      })),
    );
  });

  test("a facet is exact, or else capped", async () => {
    const fields = ["type", "subject"] as const;
    const [type, subject] = (await readerOf().facets({ ...ALL, filter, fields, values: 1 })).value;
    expect(type).toEqual({ field: "type", values: [{ value: "t0", count: count / 2 + 1 }], capped: false });
    // The oldest 200 are left out.
    expect(subject).toMatchObject({
      values: [{ value: "s1000", count: 1 }],
      capped: true,
      sampleSize: SHARD_VALUES,
    });
    const [tags] = (await readerOf().facets({ ...ALL, filter, fields: ["tags"], values: 1 })).value;
    expect(tags).toMatchObject({ values: [{ value: "t1000", count: 1 }], capped: true });
  });

  test("a page whose budget runs out between indices ends at the last event searched", async () => {
    const query = { ...ALL, filter: filterOf(`subject = "s${count}"`), size: 5, budgetMs: 0 };
    const first = await readerOf().page(query);
    expect(first).toMatchObject({
      events: [],
      next: { isPartial: true, after: { occurredAt: occurredAt(events[count - 1]!) } },
    });
    const second = await readerOf().page({ ...query, ...(first.next as Continuation) });
    expect(offsetsOf(second.events)).toEqual([50_000n]);
  });

  test("the log is read across many partitions and long gaps", async () => {
    const to = new Map(Array.from({ length: 130 }, (_, partition) => [partition, 60_000n]));
    const found: bigint[] = [];
    let from: ReadonlyMap<number, bigint> = new Map();
    for (let isEnd = false; !isEnd;) {
      const chunk = await readerOf().readLog(topic, { visibility: ALL_EVENTS, from, to, bytes: 2 ** 22 });
      found.push(...chunk.events.map(({ stored }) => occurredAt(stored)));
      [from, isEnd] = [chunk.next, chunk.events.length === 0];
    }
    expect(from).toEqual(to);
    expect(found.toSorted((a, b) => Number(a - b))).toEqual(events.map(occurredAt));
    const ranges = [
      { from: 0n, to: 40n },
      { from: 50_000n, to: 50_001n },
    ];
    const range = { topic, partition: 0, from: 0n, to: 60_000n, logSince: "-infinity" };
    expect(await readerOf().countStored(range)).toEqual({ count: 41n, ranges });
  });

  test("re-checking too many events is a timeout, or with a budget a labelled partial result", async () => {
    const query = { ...ALL, filter: filterOf('"?"'), size: 5, limit: 5 };
    {
      let now = 0;
      using _ = vi.spyOn(performance, "now").mockImplementation(() => (now += 60_000));
      await expect(readerOf().page(query)).rejects.toThrow("checked one by one");
      await expect(readerOf().count(query)).rejects.toThrow(StoreTimeoutError);
    }
    expect((await readerOf().page({ ...query, budgetMs: 0 })).next?.isPartial).toBe(true);
    expect((await readerOf().count({ ...query, budgetMs: 0 })).bounds).toEqual({
      before: occurredAt(events[499]!) + 1n,
    });
  });
});

test("reads share a refresh, need none while nothing is committed, and repeat one that failed", async () => {
  let [refreshes, isFailing] = [0, true];
  const reader = readerOf(
    rewriting((request) => {
      if (!request.path.endsWith("/_refresh")) return request;
      refreshes += 1;
      return isFailing ? { ...request, path: `/${suite.cluster.config.indexPrefix}-none/_refresh` } : request;
    }),
  );
  const query = { ...ALL, filter: filterOf('source = "/fresh"'), limit: 9 };
  const count = async (): Promise<number> => (await reader.count(query)).value;
  await write([{ topic: "fresh", source: "/fresh", offset: 0n }]);
  await expect(count()).rejects.toThrow(StoreUnavailableError);
  isFailing = false;
  expect(await Promise.all([count(), count(), count()])).toEqual([1, 1, 1]);
  expect([await count(), refreshes]).toEqual([1, 2]);
  await write([{ topic: "fresh", source: "/fresh", offset: 1n }]);
  expect([await count(), refreshes]).toEqual([2, 3]);
});

/** Another connection to the suite's cluster. */
function connection(request: Cluster["request"]): Cluster {
  return { ...suite.cluster, refreshes: new Map(), searchable: new Map(), request };
}

function rewriting(change: (request: Request) => Request): Cluster {
  return connection((request, signal) => suite.cluster.request(change(request), signal));
}

describe("an incomplete result is an error", () => {
  const at = { topic: "events", partition: 0, offset: 0n };
  const [name, to] = [{ source: "/test", id: "x" }, new Map([[0, 1n]])];
  const everyRead = (reader: OpenSearchReader): readonly (() => Promise<unknown>)[] => [
    () => reader.page({ ...ALL, size: 1 }),
    () => reader.page({ ...ALL, size: 1, budgetMs: 0 }),
    () => Array.fromAsync(reader.export(ALL)),
    () => reader.count({ ...ALL, limit: 1 }),
    () => reader.count({ ...ALL, limit: 1, budgetMs: 60_000 }),
    () => reader.facets({ ...ALL, fields: ["type"], values: 1 }),
    () => reader.histogram(ALL),
    () => reader.overview({ ...ALL, firstHour: 0, endHour: 1, intervalHours: 1, values: 1 }),
    () => reader.listTypes({ ...ALL, after: "", containing: "", limit: 1, since: 0n }),
    () => reader.get(name, ALL_EVENTS),
    () => reader.timesOf([name], ALL_EVENTS),
    () => reader.labelsOf([{ occurredAt: 0n, source: "/test", eventId: "x" }], ALL_EVENTS),
    () => reader.findByName(name, 1, ALL_EVENTS),
    () => reader.findAt([at], 1, ALL_EVENTS),
    () => reader.readLog(at.topic, { ...ALL, from: new Map(), to, bytes: 1 }),
    () => reader.offsetsSince(at.topic, { time: 0, to }),
    () => reader.offsetsOfNewest(at.topic, { ...ALL, count: 1, to, lookBack: 1n }),
    () => reader.areStored(at.topic, [at]),
    () => reader.countStored({ ...at, from: 0n, to: 1n, logSince: "-infinity" }),
  ];
  const expectFailures = async (cluster: Cluster, kind: new () => Error): Promise<void> => {
    for (const read of everyRead(readerOf(cluster))) await expect(read()).rejects.toThrow(kind);
  };
  /** Hides what a refresh would notice first. */
  const withoutRefresh = (): Cluster =>
    rewriting((request) =>
      request.path.endsWith("/_refresh")
        ? { ...request, path: `/${suite.cluster.config.indexPrefix}-none*/_refresh` }
        : request,
    );
  let index: string;

  beforeAll(async () => {
    index = `${suite.cluster.config.indexPrefix}-1970`;
    await addIndex(suite.db.pool, { name: index, firstDay: 0, endDay: 1 });
  });

  test("if the read is aborted", async () => {
    const controller = new AbortController();
    const aborting = rewriting((request) => {
      if (request.path === "/_msearch") queueMicrotask(() => controller.abort());
      return request;
    });
    const query = { ...ALL, filter: filterOf("time > now-1000d"), limit: 1 };
    await expect(readerOf(aborting).count(query, controller.signal)).rejects.toMatchObject({
      name: "AbortError",
    });
  });

  test("if an index is lost", async () => {
    await expectFailures(suite.cluster, StoreUnavailableError);
    await expectFailures(withoutRefresh(), StoreUnavailableError);
  });

  test("if a shard is on no node", async () => {
    const definition = indexDefinition({ shards: 2, replicas: 0 }) as { readonly settings: object };
    const body = {
      ...definition,
      settings: { ...definition.settings, "routing.allocation.total_shards_per_node": 1 },
    };
    await suite.cluster.request({
      method: "PUT",
      path: `/${index}`,
      query: { wait_for_active_shards: 0 },
      body,
    });
    await expectFailures(withoutRefresh(), StoreUnavailableError);
    // A refresh waits for the shard.
    const impatient = createOpenSearchReader(suite.cluster, suite.db, { timeoutMs: 50 });
    await expect(impatient.count({ ...ALL, limit: 1 })).rejects.toThrow(StoreUnavailableError);
  });

  test.each([
    [
      "if a search is cancelled",
      { error: { root_cause: [{ type: "task_cancelled_exception" }] } },
      StoreTimeoutError,
    ],
    ["if a search reports a timeout", { timed_out: true }, StoreTimeoutError],
    [
      "if a search reports fewer shards",
      { _shards: { total: 2, successful: 1, failed: 0 } },
      StoreUnavailableError,
    ],
  ])("%s", async (_, outcome, kind) => {
    const complete = {
      status: 200,
      timed_out: false,
      _shards: { total: 1, successful: 1 },
      hits: { hits: [] },
    };
    const response = { _shards: {}, responses: [{ ...complete, ...outcome }] };
    await expectFailures(
      connection(async <Body>() => response as Body),
      kind,
    );
  });
});
