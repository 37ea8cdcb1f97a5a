/** @module-tag kafka */
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readMove } from "#event-store/opensearch/catalog/move.ts";

import { toPlainEvent } from "../../sdk/cloudevents/plain-event.ts";
import { requestStats } from "../../sdk/stats/stats.ts";
import { startDeliveryFixture, type TestSubscription } from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { rewind, textOf, until, untilCompleted } from "../support/erasures/fixture.ts";
import { ALL_AGREE, auditGroups, readGroupText } from "../support/event-store/row-groups.ts";
import { runStoreCommand, startStoreCommand } from "../support/cli/store-command.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { createTestCluster, type TestCluster } from "../support/opensearch.ts";
import { hasHistory } from "../support/repository.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { install, type Installation } from "./installation.ts";

// Weir 0.2 writes the data. The tests run in order.

const TIMED = { id: "timed", time: new Date(Date.now() - 86_400_000).toISOString(), data: "café" };
const TIMELESS = { id: "timeless", time: undefined as never };
const BULK = 3_600;
const SLOW = 180_000;

const stack = new AsyncDisposableStack();
let [databaseUrl, cursor] = ["", ""];
let env: Installation["env"];
let db: Database;
let cluster: TestCluster;
let receiver: Receiver;
let [webhook, paused, bulk]: TestSubscription[] = [];
let upgraded: Weir;
let [api, moved]: Clients[] = [];
let before: unknown;
/** The ids of the events from `/live` that were acknowledged. */
const live: string[] = [];

const store = (args: string) => runStoreCommand(databaseUrl, cluster, args);
const clientsOf = async (weir: Weir) => createClients(weir.baseUrl, await weir.token());
const received = () =>
  new Set(receiver.requests.map(({ eventId, headers }) => `${eventId} ${String(headers["webhook-id"])}`));

async function sendLive({ ingest }: Clients): Promise<void> {
  const event = sketch({ source: "/live" });
  await ingest.createEvent({ event: toMessage(event) });
  live.push(event.attributes["id"]!);
}

async function exported({ search }: Clients, filter: string) {
  return (await Array.fromAsync(search.exportEvents({ filter }))).flatMap(({ events }) => events);
}

/** Expects statistics to count each event of the bulk and each live one once. */
async function expectCountedOnce({ search }: Clients): Promise<void> {
  const query = { filter: `source = "${bulk!.source}" OR source = "/live"`, by: ["source"] };
  const readStats = () => requestStats({ search, toEvent: toPlainEvent }, query);
  const { groups } = await vi.waitUntil(async () => {
    const stats = await readStats();
    return stats.complete && stats;
  }, 60_000);
  const counts = Object.fromEntries(groups.map(({ key, count: events }) => [key[0], events]));
  expect(counts).toEqual({ [bulk!.source]: BULK, "/live": live.length });
}

async function count(table: string): Promise<number> {
  return (await db.pool.query<{ count: number }>(`select count(*)::int from ${table}`)).rows[0]!.count;
}

/** Starts an erasure, and returns its name once it waits for a command. */
async function eraseUntil(clients: Clients, filter: string, command: string): Promise<string> {
  const { name } = (
    await clients.erasures.startErasure({ filter, reason: "test", dryRun: false, cancelDeliveries: true })
  ).erasure!;
  await expect
    .poll(async () => (await clients.erasures.getErasure({ name })).erasure!.waitingFor)
    .toContain(command);
  return name;
}

beforeAll(async () => {
  const installation = stack.use(await install("0.2.0", { WEIR_TIME_REQUIRED: "false" }));
  const { released } = installation;
  ({ databaseUrl, env } = installation);
  db = stack.use(openDatabase(databaseUrl));
  cluster = stack.use(await createTestCluster());
  receiver = stack.use(await startReceiver());
  const old = stack.use(
    await startDeliveryFixture({ root: released.root, databaseUrl, env, workers: false }),
  );
  const oldWorker = await old.weir.startWorker();

  [webhook, paused] = [await old.webhook({ url: receiver.url }), await old.webhook({ url: receiver.url })];
  bulk = await old.pull({}, { filter: "type = none" });
  await old.clients.subscriptions.pauseSubscription({ name: paused.name });
  await webhook.publish(TIMED, TIMELESS);
  await paused.publish({ id: "pending", data: "kept" });
  await bulk.publish(
    ...Array.from({ length: BULK }, (_, at) => ({
      id: `n${at}`,
      subject: `subject-n${at}.`,
      data: `secret${at}.`,
    })),
  );
  await until(async () => (await count("delivery.delivery where state = 'DELIVERED'")) === 2);
  before = await exported(old.clients, `source = "${webhook.source}"`);
  for await (const { message } of old.clients.tail.tailEvents({
    start: { case: "fromLatest", value: true },
  })) {
    if (message.case === "opened") ({ cursor } = message.value);
    break;
  }
  await sendLive(old.clients);
  await Promise.all([oldWorker.stop(), old.weir.server.stop()]);
}, SLOW);
afterAll(() => stack.disposeAsync(), SLOW);

test.runIf(hasHistory())("it asks for the migrations, and then only plans", async () => {
  await expect(store("move --yes")).rejects.toThrow("migrate");
  await migrate({ url: databaseUrl, logger: silentLogger });
  expect(await store("move")).toMatch(/Copy about 3,60\d events[^]*Nothing was changed/);
  expect(await readMove(db.pool)).toBeUndefined();
});

test.runIf(hasHistory())(
  "it admits no second move, and is killed with documents that it has not recorded",
  async () => {
    const blocker = await db.pool.connect();
    try {
      // It holds up the commit of a partition's second chunk.
      await blocker.query(`select pg_advisory_lock(1);
      create function hold() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return new; end';
      create trigger hold before update of moved_offset on events.rollup_era for each row
        when (old.moved_offset > 0) execute function hold()`);
      using first = startStoreCommand(databaseUrl, cluster, "move --yes");
      const blocked =
        "pg_stat_activity where datname = current_database() and wait_event = 'advisory' and query like '%moved_offset%'";
      await expect.poll(() => count(blocked)).toBeGreaterThan(0);
      await expect(store("move --yes")).rejects.toThrow("Another `weir store` command is running");
      first.kill();
      await first.ended;
    } finally {
      blocker.release(true);
    }
    const { copied } = (await readMove(db.pool))!;
    expect(copied).toBeGreaterThan(0);
    expect(copied).toBeLessThan(BULK);
  },
  SLOW,
);

test.runIf(hasHistory())(
  "an erasure waits for the move, which switches while a server ingests",
  async () => {
    upgraded = stack.use(await startWeir({ databaseUrl, env }));
    const upgradedWorker = await upgraded.startWorker();
    api = await clientsOf(upgraded);
    const firstOfEach = `source = "${bulk!.source}" offset < 10`;
    const erasure = await eraseUntil(api, firstOfEach, "store move");
    await expect.poll(() => count("events.row_group")).toBeGreaterThan(0);
    await expectCountedOnce(api);

    using second = startStoreCommand(databaseUrl, cluster, "move --yes");
    const move = { hasEnded: false };
    void second.ended.then(() => (move.hasEnded = true));
    while (!move.hasEnded) await sendLive(api);
    expect(await second.ended).toMatchObject({
      code: 0,
      output: expect.stringMatching(/are copied already[^]*Verified[^]*OpenSearch keeps the events/),
    });

    expect(await upgradedWorker.exited).toMatchObject({ code: 1 });
    await expect.poll(() => textOf(upgraded.log())).toContain("The events have moved");
    await sendLive(api);
    expect(await rejectionOf(api.search.searchEvents({}))).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });
    const counting = Array.fromAsync(api.search.aggregateEvents({}));
    expect(await rejectionOf(counting)).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });

    await migrate({ url: databaseUrl, logger: silentLogger });
    moved = await clientsOf(
      stack.use(await startWeir({ databaseUrl, env: { ...env, ...cluster.env }, workers: true })),
    );
    await untilCompleted(moved, erasure);
    const erased = await exported(moved, firstOfEach);
    expect(erased.length).toBeGreaterThan(20);
    expect(textOf(erased)).not.toContain("secret");
    await expectCountedOnce(moved);
    await expect.poll(() => auditGroups(moved!)).toEqual(ALL_AGREE);
    await expectCountedOnce(moved);
    const groupText = await readGroupText(db.pool);
    const hasSubject = (id: string): boolean => groupText.includes(`subject-${id}.`);
    expect(erased.map(({ cloudEvent }) => cloudEvent!.id).filter(hasSubject)).toEqual([]);
    expect(hasSubject(`n${BULK - 1}`)).toBe(true);
  },
  SLOW,
);

test.runIf(hasHistory())("every event is there, and a tail continues from its cursor", async () => {
  expect(await exported(moved!, `source = "${webhook!.source}"`)).toEqual(before);
  expect(await exported(moved!, `source = "${bulk!.source}"`)).toHaveLength(BULK);
  const request = { filter: 'source = "/live"', start: { case: "cursor", value: cursor } } as const;
  const tailed: string[] = [];
  for await (const { message } of moved!.tail.tailEvents(request)) {
    if (message.case === "batch")
      tailed.push(...message.value.events.map(({ cloudEvent }) => cloudEvent!.id));
    if (tailed.length >= live.length) break;
  }
  expect(tailed.toSorted()).toEqual(live.toSorted());
});

test.runIf(hasHistory())(
  "duplicates and a rewind create no delivery, and a pending one is sent",
  async () => {
    // Without its deliveries, only the store can tell that an event is not new.
    const url = { case: "webhook", value: { url: receiver.url } } as const;
    const subscription = {
      filter: `source = "${webhook!.source}" OR source = "${bulk!.source}"`,
      destination: url,
    };
    await moved!.subscriptions.createSubscription({ subscriptionId: "later", subscription });
    await moved!.subscriptions.resumeSubscription({ name: paused!.name });
    for (const { data, ...attributes } of [TIMED, { ...TIMELESS, data: undefined }])
      await moved!.ingest.createEvent({
        event: toMessage(sketch({ ...attributes, source: webhook!.source }, data)),
      });
    await rewind(moved!);

    await expect.poll(() => received().size).toBe(3);
    expect(String(receiver.requests.at(-1)!.body)).toContain(btoa("kept"));
    expect(await count("delivery.delivery")).toBe(3);
    const audit = await Array.fromAsync(moved!.accounting.auditLog({}));
    const sum = (field: "duplicates" | "unaccounted" | "contradicted") =>
      audit.reduce((total, each) => total + Number(each[field]), 0);
    expect([sum("duplicates"), sum("unaccounted"), sum("contradicted")]).toEqual([2, 0, 0]);
  },
  SLOW,
);

test.runIf(hasHistory())(
  "an erasure after the switch completes only when PostgreSQL's copy is deleted",
  async () => {
    const erasure = await eraseUntil(moved!, "id = timed", "store clean");
    expect(await store("clean")).toContain("Nothing was changed");
    expect(await count("events.moved_event")).toBeGreaterThan(BULK);
    await expect.poll(() => auditGroups(moved!)).toEqual(ALL_AGREE);
    const cleaning = { hasEnded: false };
    const cleaned = store("clean --yes").finally(() => (cleaning.hasEnded = true));
    while (!cleaning.hasEnded) await sendLive(moved!);
    await cleaned;
    await expectCountedOnce(moved!);
    expect(await auditGroups(moved!)).toEqual(ALL_AGREE);
    await untilCompleted(moved!, erasure);
    const ofPostgres = "events.row_group where opensearch_index is null";
    expect([await count("events.event"), await count(ofPostgres)]).toEqual([0, 0]);
    expect(await exported(moved!, `source = "${bulk!.source}"`)).toHaveLength(BULK);
  },
  SLOW,
);
