import { type Client, Code, createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { SearchService, Summary } from "#gen/weir/v1/search_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database, type DatabaseOptions } from "#postgres/db/pool.ts";
import { SEARCH_SETTINGS } from "#event-store/postgres/search/search.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { createErrorMapper } from "../../../server/rpc/error-mapper.ts";
import { createAggregateMemory } from "../../../server/search/aggregate-memory.ts";
import { createExportAdmission } from "../../../server/search/export-admission.ts";
import { createSearchService } from "../../../server/search/service.ts";
import { OPERATOR } from "../../../server/tenants/viewer.ts";
import { type SemaphoreOptions } from "#runtime/semaphore.ts";
import { createSharedSemaphore } from "../../../server/tenants/shares.ts";
import { openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { createTestDatabase, type TestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { isStatisticsQuery } from "../../support/recorded-statements.ts";
import { createToken, startRpcServer } from "../../support/rpc-server.ts";
import { rejectionOf } from "../../support/server/clients.ts";

// Runs the real SearchService and records the statements that it sends to PostgreSQL.

const COUNT = 20_000;
const APPLICATION = "weir statements";
/** How the statement of a page begins. */
const PAGE_START = "select source";

let store: TestDatabase;
let observer: pg.Client;
beforeAll(async () => {
  store = await createTestDatabase();
  await using database = openDatabase(store.url);
  const data = new TextEncoder().encode(`{"note": "${"abcdefghij ".repeat(30)}"}`);
  const events = Array.from({ length: COUNT }, (_, index) =>
    sketchEvent({ id: `e${index}`, data, offset: BigInt(index) }),
  );
  for (let at = 0; at < COUNT; at += 1_000)
    await transaction(database, (tx) => insertEvents(tx, events.slice(at, at + 1_000)));
  observer = new pg.Client({ connectionString: store.url });
  await observer.connect();
}, 120_000);
afterAll(async () => {
  await observer.end();
  await store[Symbol.asyncDispose]();
});

interface Searching extends AsyncDisposable {
  readonly search: Client<typeof SearchService>;
  /** Every statement in order, and the most that ran concurrently. */
  readonly statements: string[];
  atOnce: number;
  /** Selects the statements that get a statement timeout of 10 ms. */
  isHurried: (text: string) => boolean;
  readonly errors: readonly unknown[];
}

/** Searches must not query Kafka. */
const noLog = {
  logRanges: () => Promise.reject(new Error("Unexpected Kafka call.")),
  readAt: () => Promise.reject(new Error("Unexpected Kafka call.")),
};

async function serve(
  options: {
    readonly database?: Partial<DatabaseOptions>;
    readonly limits?: Partial<SemaphoreOptions>;
    readonly facetExtensions?: readonly string[];
    /** Skips the warm-up, which could not be relied on to meet a short timeout. */
    readonly isCold?: boolean;
  } = {},
): Promise<Searching> {
  await using stack = new AsyncDisposableStack();
  const settings = { settings: SEARCH_SETTINGS, applicationName: APPLICATION, poolSize: 8 };
  const database = stack.use(openDatabase(store.url, { ...settings, readOnly: true, ...options.database }));
  const watched = watch(database);
  const errors: unknown[] = [];
  const log = { ...silentLogger, error: (_: string, fields: unknown) => void errors.push(fields) };
  const server = stack.use(
    await startRpcServer({
      routes: (router) =>
        router.service(
          SearchService,
          createSearchService({
            budgetMs: 60_000,
            outboxes: { search: () => Promise.resolve({ entries: [], unavailable: [] }) },
            database,
            store: createEventStore(database),
            findUnstored: () => Promise.resolve({ storingBehind: false, mayBeLost: false, deadLetters: [] }),
            mayHaveErased: () => Promise.resolve(false),
            leaseMemory: createAggregateMemory(false),
            keptSince: () => Promise.resolve(undefined),
            waitForStoring: () => Promise.resolve(true),
            exportStore: createEventStore(database),
            schema: { behind: undefined },
            semaphore: createSharedSemaphore(
              { concurrency: 8, queue: 64, waitMs: 5_000, ...options.limits },
              false,
            ),
            admitExport: createExportAdmission(1, false),
            facetExtensions: options.facetExtensions ?? [],
            telemetry: silentTelemetry,
            viewerOf: () => Promise.resolve(OPERATOR),
            mapError: createErrorMapper(log, 1),
            log: { admin: noLog, topic: "events", partitions: 1, group: "group" },
            waits: {
              progress: { follow: () => new DisposableStack() },
              capacity: 0,
              stopping: AbortSignal.abort(),
            },
          }),
        ),
      deadlines: { defaultMs: 60_000, maxMs: 60_000 },
    }),
  );
  const token = await createToken("events.read");
  const transport = createConnectTransport({
    baseUrl: server.url,
    useBinaryFormat: true,
    interceptors: [
      (next) => (request) => {
        request.header.set("authorization", `Bearer ${token}`);
        return next(request);
      },
    ],
  });
  const owned = stack.move();
  const search = createClient(SearchService, transport);
  if (options.isCold !== true) {
    // Open every connection now, because setting one up takes statements too.
    const connecting = Array.from({ length: settings.poolSize }, () => database.pool.connect());
    for (const client of await Promise.all(connecting)) client.release();
    // Warm up, so that the planner's statistics are already loaded.
    await search.searchEvents({ pageSize: 1 });
  }
  watched.statements.length = 0;
  watched.atOnce = 0;
  return Object.assign(watched, { search, errors, [Symbol.asyncDispose]: () => owned.disposeAsync() });
}

const silentTelemetry = { record() {} } as never;

type Watched = Pick<Searching, "statements" | "atOnce" | "isHurried">;

function watch(database: Database): Watched {
  const watched: Watched = { statements: [], atOnce: 0, isHurried: () => false };
  let running = 0;
  database.pool.on("connect", (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    const hurried = async (args: unknown[]): Promise<unknown> => {
      await query("begin; set local statement_timeout = 10");
      try {
        return await query(...args);
      } finally {
        await query("rollback");
      }
    };
    client.query = ((...args: unknown[]) => {
      const [statement] = args;
      if (isStatisticsQuery(statement as pg.QueryConfig)) return query(...args);
      const text = typeof statement === "string" ? statement : (statement as pg.QueryConfig).text;
      watched.statements.push(text);
      running += 1;
      watched.atOnce = Math.max(watched.atOnce, running);
      const result = watched.isHurried(text) ? hurried(args) : query(...args);
      if (result instanceof Promise) void result.catch(() => {}).finally(() => (running -= 1));
      else running -= 1;
      return result;
    }) as typeof client.query;
  });
  return watched;
}

/** Counts the service's active statements in PostgreSQL. */
async function activeStatements(): Promise<number> {
  const { rows } = await observer.query<{ count: number }>(
    "select count(*)::int as count from pg_stat_activity where application_name = $1 and state = 'active'",
    [APPLICATION],
  );
  return rows[0]!.count;
}
const untilActive = (count: number): Promise<void> =>
  expect.poll(activeStatements, { interval: 10 }).toBe(count);

/** Blocks every statement on the events table until disposed. */
async function lockEvents(): Promise<AsyncDisposable> {
  const blocker = new pg.Client({ connectionString: store.url });
  await blocker.connect();
  await blocker.query("begin");
  await blocker.query("lock table events.event in access exclusive mode");
  return { [Symbol.asyncDispose]: () => blocker.end() };
}

describe("SearchEvents", () => {
  test("runs three concurrent statements for a first page and exactly one for each later page", async () => {
    await using searching = await serve();
    const { search, statements } = searching;
    // Row groups cannot answer a condition on partition, so they are not tried first. This database has none.
    const filter = "type = com.example.test partition = 0 time >= now-1d";
    const first = await search.searchEvents({ filter, pageSize: 10 });
    expect(first).toMatchObject({ missing: [], total: { count: 10_001n, capped: true } });
    expect(statements).toHaveLength(3);
    expect(searching.atOnce).toBe(3);
    let { nextPageToken: pageToken } = first;
    for (let pages = 1; pages < 4; pages++) {
      statements.length = 0;
      const page = await search.searchEvents({ filter, pageSize: 10, pageToken });
      expect(page.events).toHaveLength(10);
      expect(statements).toEqual([expect.stringMatching(/^select/)]);
      pageToken = page.nextPageToken;
    }
  });

  test("counts beyond the total's limit if it has a histogram", async () => {
    await using searching = await serve();
    const totalOf = async (filter: string, ...summaries: Summary[]) => {
      const { total } = await searching.search.searchEvents({ filter, summaries });
      return [total?.count, total?.capped, total?.exactCount];
    };
    expect(await totalOf("", Summary.TOTAL, Summary.HISTOGRAM)).toEqual([10_001n, true, BigInt(COUNT)]);
    expect(await totalOf("", Summary.TOTAL)).toEqual([10_001n, true, undefined]);
    expect(await totalOf("id = e7", Summary.TOTAL)).toEqual([1n, false, 1n]);
    expect(await totalOf("id = none", Summary.TOTAL, Summary.HISTOGRAM)).toEqual([0n, false, 0n]);
  });

  test("returns the page if summaries time out, and says how to narrow the filter", async () => {
    await using searching = await serve();
    searching.isHurried = (text) => !text.startsWith(PAGE_START);
    const slow = Array.from("abcdefghij", (letter) => `data.note = "*${letter}*j*"`).join(" ");
    const page = await searching.search.searchEvents({ filter: slow, pageSize: 10 });
    expect(page.events).toHaveLength(10);
    expect(page).toMatchObject({
      facets: [],
      missing: [Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL].map((summary) => ({
        summary,
        reason: "QUERY_TIMEOUT",
      })),
    });
    for (const { message } of page.missing) {
      expect(message).toMatch(/exceeded the statement timeout.*time >= now-1d.*indexed condition/);
      expect(message).not.toContain("behind");
    }
  });

  test("says so if it times out while the summaries are behind", async () => {
    await using searching = await serve();
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => void (await observer.query("truncate consumer.checkpoint, events.rollup_era")));
    await observer.query(`insert into consumer.checkpoint (group_id, topic, partition, epoch, owner, next_offset, high_water)
      values ('group', 'events', 0, 1, 'test', ${COUNT}, ${COUNT})`);
    searching.isHurried = (text) => text.includes("events.event");
    const slow = Array.from("abcdefghij", (letter) => `data.note = "*${letter}*j*"`).join(" ");
    const request = { filter: `${slow} data.note = "*k*"`, summaries: [Summary.NONE] };
    expect(await rejectionOf(searching.search.searchEvents(request))).toMatchObject({
      reason: "QUERY_TIMEOUT",
      message: expect.stringMatching(
        /statement timeout. Weir's summaries are behind the stored events/,
      ) as string,
    });
  });

  test("returns the page and the other summaries if one summary fails", async () => {
    await using searching = await serve({ facetExtensions: ["no\0name"] });
    const page = await searching.search.searchEvents({ pageSize: 10 });
    expect(page.events).toHaveLength(10);
    expect(page).toMatchObject({ total: { capped: true }, histogram: {}, facets: [] });
    expect(page.missing).toMatchObject([
      {
        summary: Summary.FACETS,
        reason: "INTERNAL",
        message: expect.stringMatching(/^Unexpected error/) as string,
      },
    ]);
    expect(searching.errors).toHaveLength(2);
  });

  test("counts the total by itself if the histogram times out", async () => {
    await using searching = await serve();
    searching.isHurried = (text) => text.includes("span as");
    const slow = Array.from("abc", (letter) => `data.note = "*${letter}*j*"`).join(" ");
    const summaries = [Summary.HISTOGRAM, Summary.TOTAL];
    const { missing, total } = await searching.search.searchEvents({ filter: slow, summaries });
    expect(missing).toMatchObject([{ summary: Summary.HISTOGRAM }]);
    expect([total?.capped, total?.exactCount]).toEqual([true, undefined]);
  });

  test("omits summaries that cannot get a permit", async () => {
    await using searching = await serve({ limits: { concurrency: 1, queue: 0 } });
    const page = await searching.search.searchEvents({ pageSize: 10 });
    expect(page.events).toHaveLength(10);
    expect(page.missing.map(({ reason }) => reason)).toEqual(Array(3).fill("SEARCH_CAPACITY"));
    expect(searching.statements).toHaveLength(1);
  });

  test("says how to narrow the filter if the page times out", async () => {
    await using searching = await serve({ database: { statementTimeoutMs: 500 }, isCold: true });
    await using _ = await lockEvents();
    const rejection = await rejectionOf(searching.search.searchEvents({ filter: "id = x" }));
    expect(rejection).toMatchObject({ code: Code.DeadlineExceeded, reason: "QUERY_TIMEOUT" });
    expect(rejection.message).toContain("add a time range, such as time >= now-1d.");
    expect(rejection.message).toContain("If the database is only busy, retry later.");
  });

  test("fails if the page fails, and cancels the summaries", async () => {
    await using searching = await serve({ database: { statementTimeoutMs: 60_000 } });
    await using _ = await lockEvents();
    const call = rejectionOf(searching.search.searchEvents({}));
    await untilActive(3);
    const terminatePage = () =>
      observer.query(
        `select pg_terminate_backend(pid) from pg_stat_activity
       where application_name = $1 and state = 'active' and starts_with(query, $2)`,
        [APPLICATION, PAGE_START],
      );
    // The page's connection is briefly idle before its retry after the lock timeout.
    await expect.poll(async () => (await terminatePage()).rowCount).toBe(1);
    expect(await call).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
    await untilActive(0);
  });

  test("cancels its PostgreSQL statements when the call is cancelled", async () => {
    await using searching = await serve({ database: { statementTimeoutMs: 60_000 } });
    await using _ = await lockEvents();
    const caller = new AbortController();
    const call = searching.search.searchEvents({}, { signal: caller.signal });
    await untilActive(3);
    caller.abort();
    await expect(call).rejects.toMatchObject({ code: Code.Canceled });
    await untilActive(0);
    const late = rejectionOf(searching.search.searchEvents({}, { timeoutMs: 300 }));
    expect((await late).code).toBe(Code.DeadlineExceeded);
    await untilActive(0);
  });

  test("runs two searches at once and rejects a third after the queue wait", async () => {
    await using searching = await serve({
      database: { statementTimeoutMs: 60_000 },
      limits: { concurrency: 6, waitMs: 300 },
    });
    await using stack = new AsyncDisposableStack();
    const lock = stack.use(await lockEvents());
    const two = Promise.all([searching.search.searchEvents({}), searching.search.searchEvents({})]);
    await untilActive(6);
    expect(await rejectionOf(searching.search.searchEvents({}))).toMatchObject({
      code: Code.Unavailable,
      reason: "SEARCH_CAPACITY",
    });
    await lock[Symbol.asyncDispose]();
    stack.move();
    for (const { events, missing } of await two) expect([events.length, missing]).toEqual([50, []]);
  });
});
