import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Event, Stage } from "#gen/weir/v1/event_pb.ts";
import { type Database } from "#postgres/db/pool.ts";

import { openDatabase } from "../postgres/fixture.ts";
import { createServiceFolder, type LocalPostgres, startLocalPostgres } from "../support/local-services.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir } from "../support/weir.ts";
import { type Clients, createClients, rejectionOf } from "./clients.ts";
import { sketch, toMessage } from "./events.ts";
import { openTail } from "./tail/tailing.ts";

const HEARTBEAT = { heartbeatInterval: { seconds: 1n } };

let replica: LocalPostgres;
let onPrimary: Database;
let onReplica: Database;
let clients: Clients;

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
  const owned = stack.move();
  return () => owned.disposeAsync();
});

/** Publishes events of one source, and waits until the primary has them. */
async function publish(source: string, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) await clients.ingest.createEvent({ event: toMessage(sketch({ source, id })) });
  const stored = "select from events.event where source = $1 and id = any($2)";
  await expect
    .poll(async () => (await onPrimary.pool.query(stored, [source, ids])).rowCount)
    .toBe(ids.length);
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
  await onReplica.pool.query("select pg_wal_replay_pause()");
  const state = async () =>
    (await onReplica.pool.query("select pg_get_wal_replay_pause_state() as state")).rows;
  await expect.poll(state).toEqual([{ state: "paused" }]);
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

test("while the replica is down, storing continues, and an open tail then gets every event once", async () => {
  await using tail = await openTail(clients, { filter: 'source = "/down"', ...HEARTBEAT });
  await replica.stop();
  await publish("/down", "a", "b");
  expect(await rejectionOf(clients.search.searchEvents({}))).toMatchObject({
    reason: "DATABASE_UNAVAILABLE",
    message: expect.stringContaining("The read replica"),
  });

  await replica.start();
  expect(idsOf(await tail.events(2))).toEqual(["a", "b"]);
  await publish("/down", "c");
  expect(idsOf(await tail.events(1))).toEqual(["c"]);
});
