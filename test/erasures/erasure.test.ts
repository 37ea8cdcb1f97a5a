/** @module-tag both-logs */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { type Erasure } from "#gen/weir/admin/v1/erasure_pb.ts";
import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Summary } from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";
import { keepEvents } from "#postgres/retention/kept-events.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";

import { createRepeatCleanup } from "../../workers/erasures/repeats.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { findPgDump, run } from "../support/programs/find.ts";
import { type Application, createApplication, record } from "../support/outbox/application.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { type Clients, rejectionOf } from "../support/server/clients.ts";
import { publish } from "../support/server/poison.ts";
import { silentLogger } from "../support/logger.ts";
import { createTenantClients } from "../support/tenants.ts";
import { erase, rewind, textOf, until } from "../support/erasures/fixture.ts";

const pgDump = findPgDump();
const MARKER = `marker${randomUUID().replaceAll("-", "")}`;
const TIME = new Date().toISOString();
const OF_MARKER = `subject = ${MARKER} OR data.email = ${MARKER}`;
const JSON_TYPE = { datacontenttype: "application/json" };
/** An event with the marker in its payload, its subject and its extensions. */
const PERSONAL = {
  ...JSON_TYPE,
  time: TIME,
  subject: MARKER,
  note: MARKER,
  tags: MARKER,
  tenant: "acme",
  data: JSON.stringify({ email: MARKER }),
};

let fixture: DeliveryFixture;
let clients: Clients;
let db: Database;
let shop: Application;
let receiver: Receiver;

beforeAll(async () => {
  shop = await createApplication();
  receiver = await startReceiver();
  // The server knows an outbox that the worker does not.
  const outboxes = `shop=${shop.relayUrl}`;
  fixture = await startDeliveryFixture({
    workers: false,
    env: { WEIR_OUTBOXES: `${outboxes},other=${shop.otherUrl}` },
  });
  ({ clients } = fixture);
  await fixture.weir.startWorker({ WEIR_OUTBOXES: outboxes });
  db = openDatabase(fixture.weir.databaseUrl);
});
afterAll(async () => {
  for (const each of [db, fixture, receiver, shop]) await each[Symbol.asyncDispose]();
});

const getEvent = async (source: string, id: string) =>
  (await clients.search.getEvent({ name: formatEventName(source, id) })).event!;

describe("a marker that is erased", () => {
  let webhook: TestSubscription;
  let pull: TestSubscription;
  let plan: Erasure;
  let erasure: Erasure;
  let tailCursor: string;
  let deadLetters: readonly string[];
  const liveTail = new AbortController();

  async function publishDeadLetters(): Promise<void> {
    const headers = (id: string) =>
      Object.entries({
        specversion: "1.0",
        id,
        source: "/poison",
        type: "rejected",
        time: TIME,
        subject: MARKER,
      }).map(([name, value]) => [`ce_${name}`, value] as const);
    await db.pool.query(`create function reject() returns trigger language plpgsql as $$ begin
      raise exception 'no %', new.subject using errcode = '22023'; end $$;
      create trigger rejects before insert on events.event for each row
        when (new.type = 'rejected' and new.subject is not null) execute function reject()`);
    await publish(fixture.weir, [
      { headers: headers("valid"), value: Buffer.from(PERSONAL.data) },
      { value: Buffer.from(`{"specversion":"1.0","id":"invalid","data":${PERSONAL.data}`) },
      { value: Buffer.from("unreadable") },
    ]);
    const list = async () => (await clients.deadLetters.listDeadLetters({})).deadLetters;
    await until(async () => (await list()).length === 3);
    deadLetters = (await list()).flatMap((each) => (textOf(each).includes(MARKER) ? each.name : []));
  }

  async function spreadAndErase(): Promise<void> {
    // This tail keeps the events in the server's memory.
    const tail = clients.tail.tailEvents({ withData: true }, liveTail)[Symbol.asyncIterator]();
    const next = async () =>
      ((await tail.next()).value as { message: { value: { cursor: string } } }).message.value;
    tailCursor = (await next()).cursor;

    const mayRespond = Promise.withResolvers<void>();
    receiver.respond = async ({ eventId, body }, response) => {
      if (eventId === "in-flight") await mayRespond.promise;
      response.writeHead(eventId === "failed" ? 400 : 200).end(body);
    };
    webhook = await fixture.webhook({ url: receiver.url, timeout: { seconds: 60n } }, { ordered: true });
    pull = await fixture.pull({ coalesce: true });
    await webhook.publish(
      ...["delivered", "failed", "in-flight", "waiting"].map((id) => ({ ...PERSONAL, id })),
    );
    await webhook.publish({ id: "kept", subject: "bob", ...JSON_TYPE, data: '{"email":"bob"}' });
    await pull.publish({ ...PERSONAL, id: "nacked" });
    const { deliveries } = await clients.deliveries.pullDeliveries({ subscription: pull.name });
    const nack = { ackIds: [deliveries[0]!.ackId], error: MARKER, delay: { seconds: 3_600n } };
    await clients.deliveries.nackDeliveries({ subscription: pull.name, ...nack });
    await pull.publish({ ...PERSONAL, id: "held" });
    const key = { occurredAt: BigInt(Date.parse(TIME)) * 1_000n, source: pull.source, eventId: "held" };
    await transaction(db, (tx) => keepEvents(tx, createEventStore(db), [key]));
    await db.pool.query("delete from events.event where id = 'held'");
    await record(shop.app, { id: "recorded", subject: MARKER });
    await publishDeadLetters();
    await until(() => receiver.eventIds().includes("in-flight"));
    await until(() => shop.count("published"));
    await until(() => getEvent("/shop", "recorded"));
    await until(() => groupRows(db, { extensions: ["note"], minOffsets: 1 }));
    while (!textOf(await next()).includes("nacked"));
    expect(textOf(await webhook.delivery("failed"))).toContain(MARKER);

    plan = (await clients.erasures.startErasure({ filter: OF_MARKER })).erasure!;
    expect(textOf(await getEvent(webhook.source, "delivered"))).toContain(MARKER);
    erasure = await erase(clients, OF_MARKER);
    mayRespond.resolve();
    await until(async () => (await webhook.delivery("in-flight")).attempts.length);
    await webhook.publish({ ...PERSONAL, id: "delivered" });
    await rewind(clients);
    // A change holds the pull client's error until it is published.
    await until(async () => (await db.pool.query("select from delivery.notice")).rowCount === 0);
  }

  beforeAll(spreadAndErase);
  afterAll(() => liveTail.abort());

  test("the dry run and the result count the same, and say what is left", () => {
    const counts = { events: 7n, deadLetters: 2n, unexaminedDeadLetters: 1n, unstoredRecords: 0n };
    expect(plan).toMatchObject({ name: "", dryRun: true, counts: { ...counts, cancelledDeliveries: 5n } });
    expect(erasure).toMatchObject({
      counts: { ...counts, cancelledDeliveries: 5n, outboxEntries: 1n },
      reason: "request 7",
      startedBy: "alice",
      unreachedOutboxes: ["outboxes/other"],
    });
    expect(timestampMs(erasure.kafkaExpireTime!)).toBeGreaterThan(timestampMs(erasure.endTime!));
  });

  test("is in no response", async () => {
    const { search, deliveries, subscriptions, deadLetters: letters, erasures } = clients;
    const { events } = await search.searchEvents({});
    const summaries = [Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL];
    const tailed = [];
    for await (const { message } of clients.tail.tailEvents({
      start: { case: "cursor", value: tailCursor },
      withData: true,
    })) {
      if (message.case === "batch") tailed.push(...message.value.events);
      if (tailed.length >= events.length) break;
    }
    const responses: unknown[] = [
      tailed,
      await search.searchEvents({ summaries, withPreview: true }),
      await Array.fromAsync(search.exportEvents({})),
      await deliveries.listDeliveries({ parent: "subscriptions/-" }),
      await deliveries.pullDeliveries({ subscription: pull.name }),
      await subscriptions.listSubscriptions({}),
      await subscriptions.getSubscription({ name: pull.name }),
      await letters.listDeadLetters({}),
      await erasures.listErasures({}),
      await erasures.listErasedItems({}),
      await clients.audit.listAuditEntries({}),
      await search.getEventJourney({ name: formatEventName("/poison", "valid") }),
    ];
    for (const { name } of events) {
      const journey = await search.getEventJourney({ name });
      responses.push(await search.getEvent({ name }), journey);
      for (const { position } of journey.stations)
        responses.push(await search.getEventJourney({ name, position }));
    }
    for (const { name } of (await deliveries.listDeliveries({ parent: "subscriptions/-" })).deliveries)
      responses.push(await deliveries.getDelivery({ name }));
    expect(responses.map(textOf).filter((text) => text.includes(MARKER))).toEqual([]);
    expect((await search.searchEvents({ filter: MARKER })).events).toEqual([]);
    expect(textOf(await getEvent(webhook.source, "kept"))).toContain("bob");
  });

  test.skipIf(pgDump === undefined)(
    "is in no dump of the database or the outbox, and in no log of the server",
    async () => {
      for (const url of [fixture.weir.databaseUrl, shop.superuserUrl]) {
        // Like Kafka, the log in PostgreSQL has its copy until its retention ends.
        const dump = await run(pgDump!, ["--data-only", "--exclude-table=event_log.batch", url]);
        const lines = dump.split("\n");
        expect(
          lines.filter((line) => line.includes(MARKER) || line.includes(Buffer.from(MARKER).toString("hex"))),
        ).toEqual([]);
        expect(dump).toContain(
          url === shop.superuserUrl ? "weir.published" : Buffer.from('"bob"').toString("hex"),
        );
      }
      expect(readFileSync(fixture.weir.server.logFile, "utf8")).not.toContain(MARKER);
    },
  );

  test("its events are still accounted for, and a resend is a duplicate", async () => {
    const name = formatEventName(webhook.source, "delivered");
    const { event, stations } = await clients.search.getEventJourney({ name });
    expect(Object.keys(event!.cloudEvent!.attributes).toSorted()).toEqual(["tenant", "time"]);
    const find = (kind: string) => stations.find(({ station }) => station.case === kind);
    expect(find("erased")).toMatchObject({
      time: event!.eraseTime,
      station: { value: { principal: "alice" } },
    });
    expect(find("duplicate")).toMatchObject({ station: { value: { differs: false } } });
    const partitions = await Array.fromAsync(clients.accounting.auditLog({}));
    expect(partitions.map(({ unaccounted }) => unaccounted)).toEqual([0n, 0n, 0n]);
  });

  test("the journey of an expired event that was kept says when it was erased", async () => {
    const { stations } = await clients.search.getEventJourney({ name: formatEventName(pull.source, "held") });
    expect(stations.map(({ station }) => station)).toContainEqual({
      case: "erased",
      value: expect.objectContaining({ principal: "alice" }) as unknown,
    });
  });

  test("its tenant learns when it was erased, but not by whom", async () => {
    const eventType = { name: "eventTypes/com.example.tested", public: true };
    await clients.eventTypes.updateEventType({ eventType });
    const acme = await createTenantClients(fixture.weir, "acme");
    const journey = () => acme.search.getEventJourney({ name: formatEventName(webhook.source, "delivered") });
    await expect.poll(async () => (await journey()).stations.at(-1)?.station.case).toBe("erased");
    expect(textOf(await journey())).not.toContain("alice");
    expect(await rejectionOf(acme.erasures.listErasures({}))).toMatchObject({ code: Code.PermissionDenied });
  });

  test("its unfinished and failed deliveries are cancelled, and none is sent again", async () => {
    const cancelled = { state: DeliveryState.CANCELLED, failureReason: "EVENT_ERASED" };
    for (const id of ["failed", "in-flight", "waiting"])
      expect(await webhook.delivery(id)).toMatchObject(cancelled);
    expect(await pull.delivery("nacked")).toMatchObject(cancelled);
    const { name, state } = await webhook.delivery("delivered");
    expect(state).toBe(DeliveryState.DELIVERED);
    expect(await rejectionOf(clients.deliveries.retryDelivery({ name }))).toMatchObject({
      reason: "EVENT_ERASED",
    });
    await webhook.until("kept", "DELIVERED");
    const replayAll = { subscription: webhook.name, mode: RecoveryMode.ALL, since: timestampFromMs(0) };
    expect((await clients.deliveries.recoverDeliveries(replayAll)).recovery!.counts).toMatchObject({
      retried: 1n,
      created: 0n,
    });
    const undo = { ...replayAll, mode: RecoveryMode.UNDO_CANCEL };
    expect((await clients.deliveries.recoverDeliveries(undo)).recovery!.counts).toMatchObject({
      retried: 0n,
    });
    expect(receiver.eventIds().toSorted()).toEqual(["delivered", "failed", "in-flight", "kept"]);
    const { rows } = await db.pool.query(
      "select event_id from delivery.delivery where num_nonnulls(order_key, coalesce_key) > 0",
    );
    expect(rows).toEqual([{ event_id: "kept" }]);
  });

  test("its dead letters can be neither read nor replayed", async () => {
    expect(deadLetters).toHaveLength(2);
    for (const name of deadLetters) {
      expect(await rejectionOf(clients.deadLetters.getDeadLetter({ name }))).toMatchObject({
        code: Code.NotFound,
      });
      const replay = clients.deadLetters.replayDeadLetters({ names: [name], dryRun: false });
      expect(await rejectionOf(replay)).toMatchObject({ reason: "REPLAY_SET_UNSATISFIABLE" });
    }
    expect(await clients.deadLetters.getDeadLetterDepth({})).toMatchObject({ total: 1n, unresolved: 1n });
  });
});

test(
  "the outbox entries that repeat an event after its erasure are deleted, and no others",
  { tags: "slow" },
  async () => {
    const source = "/rerun";
    async function relay(...events: Parameters<typeof record>[1][]): Promise<void> {
      for (const event of events) await record(shop.app, { ...event, source });
      await until(async () => (await shop.owner.query("select from weir.outbox")).rowCount === 0);
      const plan = () => clients.erasures.startErasure({ filter: "id = none" });
      await until(async () => (await plan()).erasure!.counts!.unstoredRecords === 0n);
    }
    const published = async () =>
      (await shop.owner.query("select * from weir.published where source = $1 order by seq", [source])).rows;
    const erased = { id: "gone", time: TIME, extensions: { weiridempotencykey: "k1" } };
    const kept = { id: "stays", time: TIME, extensions: { weiridempotencykey: "k2" } };
    const conflict = { id: "gone", time: TIME, extensions: { tenant: "acme" } };
    await relay(erased, kept);
    await erase(clients, "id = gone");
    await relay(erased, { id: "by-key", extensions: erased.extensions }, conflict, {
      id: "of-kept",
      extensions: kept.extensions,
    });

    const options = {
      applicationName: "test",
      poolSize: 1,
      connectTimeoutMs: 30_000,
      timeoutMs: 30_000,
      log: silentLogger,
    };
    await using failing = openOutboxDatabase({ ...options, id: "failing", url: `${shop.relayUrl}_gone` });
    await using outbox = openOutboxDatabase({ ...options, id: "shop", url: shop.relayUrl });
    const outboxes = new Map([failing, outbox].map((each) => [each.id, each]));
    await createRepeatCleanup({ db, outboxes, log: silentLogger }, 3_600_000)(new AbortController().signal);
    const others = [{ id: "stays" }, { id: "gone", extensions: conflict.extensions }, { id: "of-kept" }];
    expect(await published()).toMatchObject(others);

    // A worker that starts catches up on what came while none was running.
    await relay({ id: "long-ago", extensions: erased.extensions });
    await db.pool.query(
      "update events.duplicate set recorded_at = now() - interval '1 day' where id = 'long-ago'",
    );
    await fixture.weir.startWorker({ WEIR_OUTBOXES: `shop=${shop.relayUrl}` });
    await expect.poll(published, { timeout: 30_000 }).toMatchObject(others);
  },
);
