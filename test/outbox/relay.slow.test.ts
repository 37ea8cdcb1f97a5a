/** @module-tag kafka */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { type Tx } from "#postgres/db/tx.ts";
import { type Claim, claimStatement, readClaimed } from "#postgres/outbox/claims.ts";
import { deleteExpiredEntries } from "#postgres/outbox/retention.ts";

import { retryDelay } from "../../workers/outbox/pass.ts";
import { type Broker, openBroker } from "../support/kafka/broker.ts";
import { startProxy } from "../support/kafka/proxy.ts";
import {
  AS_WATCHED,
  type Application,
  begin,
  createApplication,
  record,
} from "../support/outbox/application.ts";
import {
  openDatabase,
  PARTITIONS,
  readEvents,
  type RunningRelay,
  startRelay,
  type TestRelayOptions,
} from "../support/outbox/relays.ts";

const HOUR = 3_600_000;
/** Over the default limit, which an operator can raise. */
const TOO_LONG = { note: "x".repeat(5_000) };

let shop: Application;
let broker: Broker;
let topic: string;
beforeAll(async () => void ([shop, broker] = await Promise.all([createApplication(), openBroker()])));
afterAll(() => Promise.all([shop[Symbol.asyncDispose](), broker[Symbol.asyncDispose]()]));
beforeEach(async () => {
  topic = await broker.topic(PARTITIONS, { "max.message.bytes": "200000" });
  await shop.owner.query("truncate weir.outbox, weir.published, weir.poisoned; select weir.set_notify(true)");
});

const relay = (options: Partial<TestRelayOptions> = {}): RunningRelay =>
  startRelay({ broker, topic, url: shop.relayUrl, ...options });
const expectPublished = (count: number) => expect.poll(() => shop.count("published")).toBe(count);
const idsInLog = async (subject?: string): Promise<string[]> =>
  (await readEvents(broker, topic))
    .filter(({ event }) => subject === undefined || event.subject === subject)
    .map(({ event }) => event.id);
const rows = async (sql: string): Promise<unknown[]> => (await shop.owner.query(sql)).rows;
async function claimEntries(tx: Tx, claim: Claim) {
  const [claimed] = await tx.pipeline([claimStatement(claim)]);
  return readClaimed(claimed!, claimed!);
}
const importRows = (count: number, subject: string) =>
  shop.app.query(
    `select weir.record_event('t', '/shop', subject => ${subject}, id => n::text) from generate_series(1, ${count}) n`,
  );

describe("publishing", () => {
  it("keeps every attribute and the payload's exact bytes, whatever the event's age", async () => {
    const data = Buffer.from([0, 255, 0x7b, 0xc3]);
    const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    await shop.app.query(
      "select weir.record_event_bytes('t', '/shop', $1, 'application/octet-stream', 'grün', 'a', $2, '1999-01-02 03:04:05.000067+01')",
      [data, { traceparent, n: 5, ok: true, none: null, dataschema: "urn:x" }],
    );
    await using _ = relay();
    await expectPublished(1);
    const [stored] = await readEvents(broker, topic);
    expect(stored).toMatchObject({
      principal: "outboxes/shop",
      traceParent: traceparent,
      event: {
        id: "a",
        subject: "grün",
        time: { text: "1999-01-02T02:04:05.000067Z" },
        datacontenttype: "application/octet-stream",
        dataschema: "urn:x",
        extensions: new Map(Object.entries({ n: "5", ok: "true", traceparent })),
      },
    });
    expect(Buffer.from(stored!.event.data!.bytes)).toEqual(data);
  });

  it("loses nothing when the lower sequence number commits last, and never publishes a rollback", async () => {
    await using _ = relay();
    using slow = await begin(shop.app);
    using undone = await begin(shop.app);
    await record(slow, { id: "slow" });
    await record(undone, { id: "undone" });
    await record(shop.app, { id: "fast" });
    await expectPublished(1);
    await undone.query("rollback");
    await slow.query("commit");
    await expectPublished(2);
    expect(await idsInLog()).toEqual(["fast", "slow"]);
    expect(await shop.count("outbox")).toBe(0);
  });

  it("splits a 2,000-row import into claims of at most 200, and records each entry's position", async () => {
    await importRows(2_000, "'k' || n % 100");
    await using running = relay();
    await expect.poll(() => running.metric("weir_outbox_claim_size_sum")).toBe(2_000);
    const claims = await running.metric("weir_outbox_claim_size_count");
    expect(await running.metric("weir_outbox_claim_size_bucket", 'le="200"')).toBe(claims);
    const positions = (await readEvents(broker, topic)).map(
      ({ event, position }) => `${event.id} ${position.partition} ${position.offset}`,
    );
    const marked = await rows(
      "select concat_ws(' ', id, kafka_partition, kafka_offset) as entry from weir.published",
    );
    expect(new Set(marked.map((row) => (row as { entry: string }).entry))).toEqual(new Set(positions));
  });

  it("limits a claim by size too", async () => {
    await shop.app.query(
      "select weir.record_event_bytes('t', '/shop', repeat('x', 1048576)::bytea) from generate_series(1, 20)",
    );
    await using db = openDatabase(shop.relayUrl);
    expect(
      await db.transaction(async (tx) => (await claimEntries(tx, { firstBucket: 0, limit: 200 })).length),
    ).toBe(16);
  });

  it("deletes expired entries in limited batches, and keeps the others", async () => {
    await importRows(1_200, "null");
    {
      await using _ = relay();
      await expectPublished(1_200);
    }
    await shop.owner.query(
      "update weir.published set published_at = now() - interval '2 hours' where id::int > 50",
    );
    await using db = openDatabase(shop.relayUrl);
    expect(await deleteExpiredEntries(db, HOUR)).toBe(1_000);
    await using _ = relay();
    await expectPublished(50);
  });
});

describe("key order", () => {
  it("holds with four relays, also where the default isolation level is serializable", async () => {
    const url = `${shop.relayUrl}?options=${encodeURIComponent("-c default_transaction_isolation=serializable")}`;
    await using relays = new AsyncDisposableStack();
    const four = Array.from({ length: 4 }, () => relays.use(relay({ url, batchSize: 7 })));
    const keys = ["a", "b", "c", "d", "e", "f"];
    await Promise.all(
      keys.map(async (key) => {
        for (let first = 0; first < 200; first += 10)
          await shop.app.query(
            "select weir.record_event('t', '/shop', subject => $1, id => $1 || n) from generate_series($2::int, $2 + 9) n",
            [key, first],
          );
      }),
    );
    await expectPublished(1_200);
    const ids = await idsInLog();
    for (const key of keys)
      expect(ids.filter((id) => id.startsWith(key))).toEqual(Array.from({ length: 200 }, (_, n) => key + n));
    for (const each of four) expect(await each.metric("weir_outbox_pass_failures")).toBe(0);
  });

  it("keeps a second relay away from the rest of a claimed key", async () => {
    await importRows(10, "'hot'");
    await using db = openDatabase(shop.relayUrl);
    await db.transaction(async (first) => {
      expect(await claimEntries(first, { firstBucket: 0, limit: 3 })).toHaveLength(3);
      expect(await db.transaction((second) => claimEntries(second, { firstBucket: 0, limit: 200 }))).toEqual(
        [],
      );
    });
  });

  it("does not overtake an entry that another session has locked", async () => {
    await importRows(3, "'hot'");
    using other = await begin(shop.owner);
    await other.query("select from weir.outbox where id = '2' for update");
    await using db = openDatabase(shop.relayUrl);
    const claimed = await db.transaction((tx) => claimEntries(tx, { firstBucket: 0, limit: 200 }));
    expect(claimed.map(({ event }) => event?.id)).toEqual(["1"]);
  });
});

describe("waking up", () => {
  it("needs no polling while notifications arrive", async () => {
    await using _ = relay({ pollMs: HOUR });
    for (let count = 1; count <= 5; count += 1) {
      await record(shop.app, { id: String(count) });
      await expectPublished(count);
    }
  });

  it.each([
    ["with", {}],
    ["without", { listener: undefined }],
  ])(
    "does not leave an entry that is committed during a pass to the next poll, %s notifications",
    async (_name, options) => {
      await record(shop.app, { id: "1" });
      using blocker = await begin(shop.owner);
      await blocker.query("lock table weir.published in share mode");
      await using _ = relay({ ...options, pollMs: HOUR });
      await expect.poll(() => idsInLog()).toEqual(["1"]);
      await record(shop.app, { id: "2" });
      await blocker.query("commit");
      await expectPublished(2);
    },
  );

  it.each([
    ["a notification is lost", {}],
    ["it does not listen", { listener: undefined }],
  ])("polls when %s", async (_name, options) => {
    await shop.owner.query("select weir.set_notify(false)");
    await using _ = relay(options);
    for (let count = 1; count <= 3; count += 1) {
      await record(shop.app, { id: String(count) });
      await expectPublished(count);
    }
    expect(await idsInLog()).toEqual(["1", "2", "3"]);
  });
});

describe("rejected entries", () => {
  const big =
    "select weir.record_event_bytes('t', '/shop', decode(string_agg(md5(n::text), ''), 'hex'), id => 'bad', subject => 'k') from generate_series(1, 20000) n";

  it.each([
    ["Weir", () => record(shop.app, { id: "bad", subject: "k", extensions: TOO_LONG })],
    ["Kafka", () => shop.app.query(big)],
  ])("an entry that %s rejects holds back its own key and no other", async (_who, recordBad) => {
    await record(shop.app, { id: "before", subject: "k" });
    await recordBad();
    await record(shop.app, { id: "after", subject: "k" });
    await importRows(100, "n::text");
    await using _ = relay({ retryDelayMs: 60_000 });
    await expectPublished(101);
    expect(await rows("select id, failures from weir.outbox order by seq")).toEqual([
      { id: "bad", failures: 1 },
      { id: "after", failures: 0 },
    ]);
    expect(await idsInLog("k")).toEqual(["before"]);
  });

  it("poisons an entry at its fifth failure, reports it, and continues with its key", async () => {
    await record(shop.app, { id: "bad", subject: "k", extensions: TOO_LONG });
    await record(shop.app, { id: "after", subject: "k" });
    await using running = relay();
    await expectPublished(2);
    expect(
      await rows(
        "select id, failures, last_error, poisoned_at < (select min(published_at) from weir.published) as first from weir.poisoned",
      ),
    ).toEqual([
      { id: "bad", failures: 5, last_error: expect.stringContaining("the limit is 4096"), first: true },
    ]);
    const report = (await readEvents(broker, topic)).find(
      ({ event }) => event.type === "weir.outbox.poisoned",
    )!.event;
    expect(report.source).toBe("/weir/outboxes/shop");
    expect(JSON.parse(Buffer.from(report.data!.bytes).toString())).toMatchObject({
      outbox: "outboxes/shop",
      entry: report.subject,
      failures: 5,
      event: { id: "bad", source: "/shop" },
    });
    expect(await running.metric("weir_outbox_entries_total", '"failed"')).toBe(4);
    expect(await running.metric("weir_outbox_entries_total", '"poisoned"')).toBe(1);
  });

  it("poisons every kind of invalid event at its first failure, and never reports a report", async () => {
    const cases = {
      "'t', 'not a uri'": "URI-reference",
      "'t', '/a', id => ''": "id may not be empty",
      "'t', '/b'": "must be a JSON object",
      "'t', '/c'": "32-bit integer",
      "'t', '/d'": "more than once",
      "'t', '/e', occurred_at => 'infinity'": "time",
      "'t', '/f', occurred_at => '0044-03-15 BC'": "time",
      "'t', '/g', to_jsonb(repeat('x', 2000000))": "the limit is 1048576",
      "'t', '/h', subject => repeat('x', 5000000)": "the limit is 1048576",
      "'weir.outbox.poisoned', 'not valid'": "URI-reference",
    };
    for (const args of Object.keys(cases))
      await shop.app.query(`select weir.record_event(${args}, extensions => $1)`, [AS_WATCHED]);
    await shop.owner.query(`update weir.outbox set extensions = given::jsonb
      from (values ('/b', '[1]'), ('/c', '{"n": 1.5}'), ('/d', '{"id": "x"}')) as invalid (name, given) where source = name`);
    await record(shop.app, { id: "behind an invalid one", source: "/a" });
    await using _ = relay({ retryDelayMs: 60_000 });
    await expect.poll(() => shop.count("outbox")).toBe(0);
    expect(await rows("select failures, last_error from weir.poisoned order by seq")).toEqual(
      Object.values(cases).map((text) => ({ failures: 1, last_error: expect.stringContaining(text) })),
    );
    expect(await shop.count("published")).toBe(10);
  });
});

describe("a sequence that has fallen behind", () => {
  const restart = () => shop.owner.query("alter sequence weir.outbox_seq restart");
  beforeEach(restart);

  it("jams nothing, keeps every entry, and is repaired", async () => {
    await using running = relay();
    for (const round of [1, 2]) {
      await restart();
      await shop.app.query(
        `select weir.record_event('t', 'not valid', extensions => '${JSON.stringify(AS_WATCHED)}');
        select weir.record_event('t', '/shop', subject => 'k', id => '${round}-' || n) from generate_series(1, 9) n`,
      );
      await expectPublished(10 * round);
    }
    expect(await shop.count("poisoned")).toBe(2);
    expect(await idsInLog("k")).toEqual(
      [1, 2].flatMap((round) => Array.from({ length: 9 }, (_, n) => `${round}-${n + 1}`)),
    );
    expect(await running.metric("weir_outbox_pass_failures")).toBe(0);
    expect(await rows("select nextval('weir.outbox_seq') > max(seq) as ahead from weir.published")).toEqual([
      { ahead: true },
    ]);
  });

  it("does not fail a write whose number is pending, and keeps its key in order", async () => {
    await importRows(3, "'k'");
    await restart();
    await record(shop.app, { id: "4", subject: "k" });
    await using _ = relay();
    await expectPublished(4);
    expect(await idsInLog()).toEqual(["1", "2", "3", "4"]);
  });

  it("publishes two pending entries that have the same number", async () => {
    await importRows(1, "'a'");
    await restart();
    await record(shop.app, { id: "2", subject: "b" });
    expect(await rows("select distinct seq::int from weir.outbox")).toEqual([{ seq: 1 }]);
    await using _ = relay();
    await expectPublished(2);
    expect((await idsInLog()).sort()).toEqual(["1", "2"]);
  });
});

describe("outages", () => {
  it("backs off a rejected entry from 2 s to 60 s", () => {
    expect([1, 2, 3, 4, 5, 6, 2_000].map((failures) => retryDelay(2_000, failures) / 1_000)).toEqual([
      2, 4, 8, 16, 32, 60, 60,
    ]);
  });

  it("blames no entry while Kafka is unavailable, and retries one entry at a time", async () => {
    await using proxy = await startProxy(Number(broker.connection.brokers[0]!.split(":")[1]));
    proxy.mode = "refuse";
    await importRows(20, "'k'");
    await using running = relay({ brokers: [proxy.address] });
    await expect.poll(() => running.metric("weir_outbox_pass_failures")).toBeGreaterThan(5);
    expect(running.note).toContain("outboxes/shop is not being relayed");
    await expect
      .poll(() => rows("select error from weir.relays"))
      .toEqual([{ error: expect.stringContaining("Kafka") }]);
    expect(await running.metric("weir_outbox_claim_size_bucket", 'le="1"')).toBeGreaterThanOrEqual(5);
    proxy.mode = "pass";
    await expectPublished(20);
    expect(await rows("select max(failures) from weir.published")).toEqual([{ max: 0 }]);
    expect([...new Set(await idsInLog())]).toEqual(Array.from({ length: 20 }, (_, n) => String(n + 1)));
  });

  it("resumes after an outage without waiting out a long backoff", async () => {
    const url = new URL(shop.relayUrl);
    await using proxy = await startProxy(Number(url.port));
    url.host = proxy.address;
    proxy.mode = "refuse";
    await record(shop.app, { id: "1" });
    await using running = relay({ url: url.href, retryDelayMs: 60_000 });
    await expect.poll(() => running.metric("weir_outbox_pass_failures")).toBeGreaterThan(0);
    proxy.mode = "pass";
    await expectPublished(1);
    expect(await idsInLog()).toEqual(["1"]);
  });

  it("blames no entry while its database is unavailable, and recovers", async () => {
    const url = new URL(shop.relayUrl);
    await using proxy = await startProxy(Number(url.port));
    url.host = proxy.address;
    await using running = relay({ url: url.href });
    await record(shop.app, { id: "1" });
    await expectPublished(1);
    proxy.mode = "refuse";
    proxy.cut();
    await record(shop.app, { id: "2" });
    await expect.poll(() => running.metric("weir_outbox_pass_failures")).toBeGreaterThan(5);
    proxy.mode = "pass";
    await expectPublished(2);
    expect(await rows("select max(failures) from weir.published")).toEqual([{ max: 0 }]);
  });
});
