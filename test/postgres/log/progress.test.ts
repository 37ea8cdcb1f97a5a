import pg from "pg";
import { afterEach, describe, expect, test, vi } from "vitest";

import { createListener } from "#postgres/db/listener.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { createProgress, type Progress } from "#postgres/log/progress.ts";
import { throttleHints } from "#postgres/log/progress-demand.ts";
import { createProgressHints, listenForActivity, PROGRESS_CHANNEL } from "#postgres/log/progress-hints.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { makeProcessBusy } from "../../support/busy.ts";
import { silentLogger } from "../../support/logger.ts";
import {
  createProxy,
  openDatabase,
  useDatabase,
  withoutProbeTimeout,
} from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const cleanUp: (() => PromiseLike<void>)[] = [];
afterEach(async () => {
  for (const each of cleanUp.splice(0).toReversed()) await each();
});

const GROUP = "test.progress";
const MINUTE_MS = 60_000;

/** Advances a checkpoint as a worker's transaction would. */
async function moveTo(topic: string, partition: number, offset: number): Promise<void> {
  await takeOver(suite.db, { group: GROUP, topic, partition, owner: "test" });
  await suite.db.pool.query(
    "update consumer.checkpoint set next_offset = $3, high_water = $3 where topic = $1 and partition = $2",
    [topic, partition, offset],
  );
}

/** Watches a topic and collects the progress updates. */
function watch(topic: string, { pollMs = MINUTE_MS, url = suite.url } = {}) {
  const end = new AbortController();
  const log = { ...silentLogger, info: vi.fn<typeof silentLogger.info>() };
  const progress: Progress = createProgress({
    store: createEventStore(suite.db),
    primary: { listener: createListener(url, log), probes: suite.db.pool },
    group: GROUP,
    topic,
    pollMs,
    log,
  });
  const running = progress.run(end.signal);
  cleanUp.push(async () => {
    end.abort();
    await running;
  });
  const updates: ReadonlyMap<number, bigint>[] = [];
  return { progress, log, heard: updates, following: progress.follow(({ passed }) => updates.push(passed)) };
}

/** Resolves when a connection to this database is listening on the progress channel. */
async function untilListening(): Promise<void> {
  await expect
    .poll(async () => {
      const { rows } = await suite.db.pool.query<{ count: number }>(
        "select count(*)::int as count from pg_stat_activity where datname = current_database() and query like $1",
        [`%listen ${PROGRESS_CHANNEL}`],
      );
      return rows[0]!.count;
    })
    .toBe(1);
}

describe("progress hints", () => {
  test("of a busy process are coalesced after the first, and end with the latest offset", async () => {
    const client = new pg.Client({ connectionString: suite.url });
    await client.connect();
    cleanUp.push(() => client.end());
    const updates: string[] = [];
    client.on("notification", ({ payload }) => updates.push(payload ?? ""));
    await client.query(`listen ${PROGRESS_CHANNEL}`);
    const hints = createProgressHints(withoutProbeTimeout(suite.db), silentLogger);
    using _busy = makeProcessBusy();
    hints.passed(3, 7n);
    await expect.poll(() => updates).toEqual(["3:7"]);
    for (let offset = 1; offset <= 1_000; offset += 1) {
      hints.passed(0, BigInt(offset));
      hints.passed(1, BigInt(offset));
      if (offset % 100 === 0) await new Promise(setImmediate);
    }
    await expect.poll(() => updates.slice(-2).toSorted()).toEqual(["0:1000", "1:1000"]);
    expect(updates.length).toBeLessThan(20);
  });

  test("are dropped if they cannot be sent", async () => {
    const proxy = await createProxy(suite.url);
    const db = withoutProbeTimeout(openDatabase(proxy.url, { poolSize: 1 }));
    cleanUp.push(
      () => proxy[Symbol.asyncDispose](),
      () => db[Symbol.asyncDispose](),
    );
    const debug = vi.fn<typeof silentLogger.debug>();
    const hints = createProgressHints(db, { debug });
    await proxy.cut();
    hints.passed(0, 1n);
    await expect.poll(() => debug.mock.calls.length).toBe(1);
    await proxy.restore();
    hints.passed(0, 2n);
    await expect.poll(async () => (await db.probes.query("select 1")).rowCount).toBe(1);
    expect(debug).toHaveBeenCalledTimes(1);
  });
});

describe("progress", () => {
  test("is reported on first follow and after a hint", async () => {
    await moveTo("hinted", 0, 5);
    const { heard: updates } = watch("hinted");
    await expect.poll(() => updates.at(-1)).toEqual(new Map([[0, 5n]]));
    await untilListening();
    await moveTo("hinted", 1, 9);
    createProgressHints(withoutProbeTimeout(suite.db), silentLogger).passed(1, 9n);
    await expect.poll(() => updates.at(-1)?.get(1)).toBe(9n);
  });

  test("is polled when there are no hints", async () => {
    const { heard: updates } = watch("polled", { pollMs: 50 });
    await expect.poll(() => updates.length).toBeGreaterThan(0);
    expect(updates[0]).toEqual(new Map());
    await moveTo("polled", 0, 1);
    await expect.poll(() => updates.at(-1)?.get(0)).toBe(1n);
  });

  test("is reported immediately after the connection is restored", async () => {
    const proxy = await createProxy(suite.url);
    cleanUp.push(() => proxy[Symbol.asyncDispose]());
    const { heard: updates, log } = watch("lost", { url: proxy.url });
    await untilListening();
    await proxy.cut();
    await moveTo("lost", 0, 3);
    await proxy.restore();
    await expect.poll(() => updates.at(-1)?.get(0)).toBe(3n);
    await expect.poll(() => log.info).toHaveBeenCalledWith("Receiving PostgreSQL notifications again");
  });

  test("runs no queries while there are no followers", async () => {
    const query = vi.spyOn(suite.db.pool, "query");
    cleanUp.push(() => Promise.resolve(query.mockRestore()));
    const { heard: updates, following, progress } = watch("asleep", { pollMs: 50 });
    await expect.poll(() => updates.length).toBeGreaterThan(2);
    following[Symbol.dispose]();
    // A lookup that was already running may still finish.
    await new Promise((resolve) => setTimeout(resolve, 100));
    query.mockClear();
    await new Promise((resolve) => setTimeout(resolve, 300));
    expect(query).not.toHaveBeenCalled();
    const count = updates.length;
    progress.follow(({ passed }) => updates.push(passed));
    await expect.poll(() => updates.length).toBeGreaterThan(count);
  });
});

test("a hint ends a listener's quiet, and it is never quiet without a connection", async () => {
  await using proxy = await createProxy(suite.url);
  const listener = createListener(proxy.url, silentLogger);
  using _activity = listenForActivity(listener);
  expect(listener.quietSince).toBe(Infinity);
  // Channels are opened in order, so the others are listened to once this one is.
  const opened = Promise.withResolvers<unknown>();
  const last = listener.on("last", opened.resolve);
  last.open();
  using _closing = { [Symbol.dispose]: () => last.close() };
  await opened.promise;
  const before = listener.quietSince;

  createProgressHints(suite.db, silentLogger).passed(0, 1n);
  await expect.poll(() => listener.quietSince).toBeGreaterThan(before);
  expect(listener.quietSince).toBeLessThan(Infinity);
  await proxy.cut();
  await expect.poll(() => listener.quietSince).toBe(Infinity);
});

describe("throttled hints", () => {
  /** Starts a worker's throttle, and skips the time after it began to listen, in which it may have missed a request. */
  async function throttle(url = suite.url) {
    const listener = createListener(url, silentLogger);
    const sent: bigint[] = [];
    const hints = throttleHints({ passed: (_partition, offset) => void sent.push(offset) }, { listener });
    const now = performance.now.bind(performance);
    let [skippedMs, offset] = [0, 0n];
    const clock = vi.spyOn(performance, "now").mockImplementation(() => now() + skippedMs);
    cleanUp.push(async () => {
      hints[Symbol.dispose]();
      clock.mockRestore();
    });
    const skip = (): void => void (skippedMs += MINUTE_MS);
    /** Passes two hints, and tells whether both were sent at once. */
    function isPrompt(): boolean {
      for (const _ of [1, 2]) hints.passed(0, ++offset);
      return sent.at(-1) === offset;
    }
    await expect.poll(() => listener.quietSince).toBeLessThan(Infinity);
    skip();
    await expect.poll(isPrompt).toBe(false);
    return { isPrompt, skip, hasSentLast: () => sent.at(-1) === offset };
  }

  test("are sent late while nobody waits, and at once for as long as another process does", async () => {
    const { isPrompt, skip, hasSentLast } = await throttle();
    await expect.poll(hasSentLast).toBe(true);
    const { heard, following } = watch("wanted");
    await expect.poll(isPrompt).toBe(true);
    const hints = createProgressHints(withoutProbeTimeout(suite.db), silentLogger);
    await expect.poll(() => heard.length).toBeGreaterThan(1);

    skip();
    expect(isPrompt()).toBe(false);
    hints.passed(0, 1n);
    await expect.poll(isPrompt).toBe(true);

    following[Symbol.dispose]();
    skip();
    expect(isPrompt()).toBe(false);
  });

  test("are sent at once while the worker cannot listen", async () => {
    await using proxy = await createProxy(suite.url);
    const { isPrompt } = await throttle(proxy.url);
    await proxy.cut();
    await expect.poll(isPrompt).toBe(true);
  });
});
