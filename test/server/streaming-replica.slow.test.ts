import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { beforeAll, describe, expect, test, vi } from "vitest";

import { type StoredLog } from "#core/store/log.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { migrate } from "#event-store/setup.ts";
import { type Event, Stage } from "#gen/weir/v1/event_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createStoredWatch } from "../../server/ingest/receipts.ts";
import { distance } from "../../server/tail/offsets.ts";
import { createTailReader } from "../../server/tail/reader.ts";
import { findStart } from "../../server/tail/start.ts";
import { readingReplicas } from "../../server/tail/stored.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createServiceFolder, type LocalPostgres, startLocalPostgres } from "../support/local-services.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir } from "../support/weir.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { tailParts, tailQuery } from "./tail/parts.ts";
import { openTail } from "../support/server/tailing.ts";

const HEARTBEAT = { heartbeatInterval: { seconds: 1n } };
const PATIENT = { timeout: 30_000 };

let replica: LocalPostgres;
let onPrimary: Database;
let onReplica: Database;
let clients: Clients;
let urls: readonly [primary: string, replica: string];
let persist: { readonly group: string; readonly topic: string };

beforeAll(async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-replica-");
  stack.defer(remove);
  const primary = await startLocalPostgres(folder, { fsync: "off" });
  stack.defer(primary.stop);
  const url = primary.urlOf("postgres");
  await migrate({ url, logger: silentLogger });

  // A copy of a cleanly stopped server is a valid base backup.
  await primary.stop();
  const copy = join(folder, "replica");
  mkdirSync(copy);
  execFileSync("cp", ["-a", join(folder, "postgres"), copy]);
  writeFileSync(join(copy, "postgres", "standby.signal"), "");
  await primary.start();
  replica = await startLocalPostgres(copy, { fsync: "off", primary_conninfo: url }, new URL(url).password);
  stack.defer(replica.stop);

  const env = { WEIR_READ_DATABASE_URL: replica.urlOf("postgres") };
  onPrimary = stack.use(openDatabase(url));
  onReplica = stack.use(openDatabase(env.WEIR_READ_DATABASE_URL));
  const weir = stack.use(await startWeir({ databaseUrl: url, env, workers: true }));
  clients = createClients(weir.baseUrl, await weir.token());
  urls = [url, env.WEIR_READ_DATABASE_URL];
  persist = { group: weir.group, topic: weir.topic };
  const owned = stack.move();
  return () => owned.disposeAsync();
});

/** Publishes events of one source, and waits until the primary has them. */
async function publish(source: string, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) await clients.ingest.createEvent({ event: toMessage(sketch({ source, id })) });
  const stored = "select from events.event where source = $1 and id = any($2)";
  const count = async () => (await onPrimary.pool.query(stored, [source, ids])).rowCount;
  await vi.waitFor(async () => expect(await count()).toBe(ids.length), PATIENT);
}

async function pauseReplica(): Promise<void> {
  await onReplica.pool.query("select pg_wal_replay_pause()");
  const state = async () =>
    (await onReplica.pool.query("select pg_get_wal_replay_pause_state() as state")).rows;
  await vi.waitFor(async () => expect(await state()).toEqual([{ state: "paused" }]), PATIENT);
}

const idsOf = (events: readonly Event[]): readonly string[] =>
  events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();

test("an event that is reported as stored can be read from the replica in every way", async () => {
  const { search, ingest, accounting } = clients;
  const filter = 'source = "/read"';
  await using tail = await openTail(clients, { filter });
  const event = toMessage(sketch({ source: "/read", id: "a" }));
  const { receipt } = await ingest.createEvent({ event, waitFor: Stage.STORED }, { timeoutMs: 50_000 });
  expect(receipt?.stage).toBe(Stage.STORED);

  const page = await search.searchEvents({ filter });
  expect(page).toMatchObject({ total: { count: 1n }, missing: [] });
  const { name } = receipt!;
  const found = [
    ...page.events,
    (await search.getEvent({ name })).event!,
    (await search.getEventJourney({ name })).event!,
    ...(await Array.fromAsync(search.exportEvents({ filter }))).flatMap(({ events }) => events),
    ...(await tail.events(1)),
  ];
  expect(idsOf(found)).toEqual(["a", "a", "a", "a", "a"]);
  const audit = await Array.fromAsync(accounting.auditLog({}));
  expect(audit).toContainEqual(expect.objectContaining({ stored: 1n, unaccounted: 0n }));
});

test("while the replica lags, reads lag with it, and a tail waits instead of skipping", async () => {
  const filter = 'source = "/lag"';
  await using tail = await openTail(clients, { filter, ...HEARTBEAT });
  await pauseReplica();
  await publish("/lag", "a", "b", "c");
  // The primary has announced its progress. Heartbeats show that the tail has had time to act on that.
  await tail.heartbeat();
  await tail.heartbeat();
  const { cursor } = tail;
  expect((await clients.search.searchEvents({ filter })).events).toEqual([]);

  await onReplica.pool.query("select pg_wal_replay_resume()");
  expect(idsOf(await tail.events(3))).toEqual(["a", "b", "c"]);
  await using resumed = await openTail(clients, { filter, start: { case: "cursor", value: cursor } });
  expect(idsOf(await resumed.events(3))).toEqual(["a", "b", "c"]);
});

test("a sum is not complete while the replica lacks some of its events", async () => {
  const sum = async () =>
    (await Array.fromAsync(clients.search.aggregateEvents({ filter: 'source = "/sum"' }))).at(-1)!.message
      .value;
  await pauseReplica();
  await publish("/sum", "a", "b");
  const lagging = await sum();
  await onReplica.pool.query("select pg_wal_replay_resume()");
  expect(lagging).toMatchObject({ count: 0n, storingBehind: true, complete: false });
  await expect.poll(sum, PATIENT).toMatchObject({ count: 2n, complete: true });
});

describe("behind a load balancer, when one server lacks events that another has reported", () => {
  const { signal } = new AbortController();
  const telemetry = createTelemetry(silentLogger);
  /** The progress of the replica and of the primary, which stands in for a replica without lag. */
  let behind: LogOffsets;
  let ahead: LogOffsets;
  let publishedAt: number;
  let store: StoredLog;
  /** The servers of the next connections. Later ones go to the replica. */
  let route: string[] = [];

  beforeAll(async () => {
    await using stack = new AsyncDisposableStack();
    const passedOn = async (db: Database) => (await createEventStore(db).logProgress(persist)).passed;
    await publish("/earlier", "a");
    behind = await passedOn(onPrimary);
    await vi.waitUntil(async () => distance(await passedOn(onReplica), behind) === 0n, PATIENT);
    await pauseReplica();
    stack.defer(async () => void (await onReplica.pool.query("select pg_wal_replay_resume()")));
    publishedAt = Date.now();
    await publish("/balanced", "a", "b");
    ahead = await passedOn(onPrimary);

    const balancer = createServer((client) => {
      const { port, hostname } = new URL(route.shift() ?? urls[1]);
      pipeline(client, connect(Number(port), hostname), client, () => {});
    });
    await once(stack.use(balancer).listen(0, "127.0.0.1"), "listening");
    const url = new URL(urls[0]);
    url.port = String((balancer.address() as AddressInfo).port);
    const db = stack.use(openDatabase(url.href));
    db.pool.options.maxUses = 1;
    store = createEventStore(db);
    const owned = stack.move();
    return () => owned.disposeAsync();
  });

  /** Lets the test say which progress has been read. */
  function createReports() {
    const followers: Parameters<Progress["follow"]>[0][] = [];
    return {
      follow: (follower: (typeof followers)[number]) => (followers.push(follower), new DisposableStack()),
      report: (passed: LogOffsets) =>
        followers.forEach((each) => each({ passed, began: new Map(), since: 0 })),
    };
  }

  test("a live tail waits for a server that has them", async () => {
    const progress = createReports();
    const reader = createTailReader({
      store: readingReplicas({ ...persist, store }),
      progress,
      topic: persist.topic,
      readVersion: async () => ({ id: "", generation: 1, skipped: [] }),
      readRanges: async () => new Map(),
      ringBytes: 1e6,
      telemetry,
      log: silentLogger,
    });
    using _following = reader.follow();
    route = [urls[1], urls[0]];
    progress.report(behind);
    await expect.poll(() => (progress.report(ahead), reader.ring.end)).toEqual(ahead);
    expect(reader.ring.get(0)?.events).toHaveLength(2);
  });

  test("a tail that catches up reads them where it read the progress", async () => {
    const { catchUp } = tailParts(store, persist, ahead);
    const events = { filter: undefined, visibility: ALL_EVENTS };
    const read = () =>
      catchUp.read({ share: "operator" }, events, behind, { offsets: ahead, since: 0 }, signal);
    route = [urls[1], urls[0]];
    expect(await read()).toEqual({ outcome: "pending" });
    expect(await read()).toMatchObject({ chunk: { events: [{}, {}], end: ahead } });
  });

  test("a server that still has an earlier log is not read, however far it got in that", async () => {
    const { since } = await createEventStore(onPrimary).logProgress(persist);
    const query = { visibility: ALL_EVENTS, from: behind, to: ahead, bytes: 1e6 };
    route = [urls[0], urls[0]];
    const read = (logSince: number) =>
      readingReplicas({ ...persist, store }).readLog(persist.topic, { ...query, since: logSince });
    expect((await read(since)).next).toEqual(ahead);
    expect(await read(since + 1)).toEqual({ events: [], next: behind });
  });

  test.each(["fromTime", "last"] as const)("a tail with %s starts before them", async (kind) => {
    const start =
      kind === "last" ? { case: kind, value: 2 } : { case: kind, value: timestampFromMs(publishedAt) };
    const query = tailQuery(persist.topic, { filter: 'source = "/balanced"', start });
    route = [];
    const { offsets } = await findStart(tailParts(store, persist, ahead), query, signal);
    expect([distance(offsets, behind), distance(behind, offsets)]).toEqual([0n, 0n]);
  });

  test("a receipt says that they are stored", async () => {
    const progress = createReports();
    const watch = createStoredWatch({
      ...persist,
      database: onReplica,
      store: createEventStore(onReplica),
      primary: { database: onPrimary, store: createEventStore(onPrimary) },
      progress,
      capacity: 1,
      telemetry,
      stopping: signal,
    });
    const [partition, end] = [...ahead].find(([each, offset]) => offset !== behind.get(each))!;
    const query = { visibility: ALL_EVENTS, from: behind, to: ahead, bytes: 1e6 };
    const { events } = await createEventStore(onPrimary).readLog(persist.topic, query);
    const { stored } = events.findLast((each) => each.stored.position.partition === partition)!;
    const reached = watch.wait([{ ...stored, partition, offset: end - 1n }], { timeoutMs: 50_000, signal });
    progress.report(ahead);
    expect(await reached).toEqual([{ stage: "stored" }]);
  });
});

test("while the replica is down, storing continues, and an open tail then gets every event once", async () => {
  await using tail = await openTail(clients, { filter: 'source = "/down"', ...HEARTBEAT });
  await replica.stop();
  await publish("/down", "a", "b");
  for (const waitForStoring of [false, true])
    expect(await rejectionOf(clients.search.searchEvents({ waitForStoring }))).toMatchObject({
      reason: "DATABASE_UNAVAILABLE",
      message: expect.stringContaining("The read replica"),
    });

  await replica.start();
  expect(idsOf(await tail.events(2))).toEqual(["a", "b"]);
  await publish("/down", "c");
  expect(idsOf(await tail.events(1))).toEqual(["c"]);
});
