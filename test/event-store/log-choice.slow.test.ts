import { expect, test } from "vitest";

import { checkLogChoice } from "#event-store/diagnose.ts";
import { chooseLog, readLogChoice, useKafka } from "#event-store/log-choice.ts";
import { migrate } from "#event-store/setup.ts";
import { createChoiceWatch } from "#event-store/watch.ts";
import { loadConfig } from "#runtime/config.ts";

import { openHarness } from "../support/event-log/postgres-harness.ts";
import { diagnose } from "../support/postgres/diagnose.ts";
import { createProxy, openDatabase, withoutProbeTimeout } from "../support/postgres/fixture.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createDatabaseBefore, createTestDatabase } from "../support/database.ts";
import { silentLogger } from "../support/logger.ts";

// Nothing here connects to these.
const KAFKA = { WEIR_KAFKA_BROKERS: CLOSED_ADDRESS };
const OPENSEARCH = { WEIR_OPENSEARCH_URL: `http://${CLOSED_ADDRESS}` };

async function open() {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.use(await createTestDatabase());
  const db = withoutProbeTimeout(stack.use(openDatabase(url)));
  const owned = stack.move();
  return { url, db, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** Runs a process's watch until it is disposed of. `ended` is the message with which it ends the process. */
function watch(db: Parameters<typeof createChoiceWatch>[0], env: object, startsUnchecked = false) {
  const service = createChoiceWatch(db, loadConfig(["kafka", "opensearch"], { ...env }), { startsUnchecked });
  const stop = new AbortController();
  const ended = service.run(stop.signal).catch((error: Error) => error.message);
  return { ready: service.ready, ended, [Symbol.asyncDispose]: async () => void (stop.abort(), await ended) };
}

test("the choice can change until a process has started on Kafka, which may have acknowledged an event", async () => {
  await using own = await open();
  const { db } = own;
  for (const kind of ["kafka", "postgres", "kafka"] as const) {
    await chooseLog(db, kind);
    expect(await readLogChoice(db.pool)).toEqual({ kind, isUsed: false });
  }
  {
    await using server = watch(db, KAFKA, true);
    await server.ready;
  }
  await expect(chooseLog(db, "postgres")).rejects.toThrow(/is Kafka\. Set WEIR_KAFKA_BROKERS\.$/);
  await chooseLog(db, "kafka");
  expect(await readLogChoice(db.pool)).toEqual({ kind: "kafka", isUsed: true });
});

test("a change that races the first process on Kafka either fails, or is what the process finds", async () => {
  await using own = await open();
  const { db } = own;
  for (let round = 0; round < 20; round++) {
    await db.pool.query("delete from admin.event_log");
    if (round % 2 === 0) await chooseLog(db, "kafka");
    const [chosen, found] = await Promise.all([
      chooseLog(db, "postgres").then(
        () => "postgres",
        () => "kafka",
      ),
      db.pool.query("select pg_sleep($1)", [round / 2_000]).then(() => useKafka(db.pool)),
    ]);
    expect(found).toEqual({ kind: chosen, isUsed: chosen === "kafka" });
  }
});

test("PostgreSQL stays from its first record on, and takes none once Kafka is chosen", async () => {
  await using own = await open();
  const { db } = own;
  await using harness = openHarness(own.url);
  const topic = await harness.topic(1);
  const append = async (): Promise<unknown> => {
    const { eventLog, telemetry } = harness;
    const producer = eventLog.createProducer({
      topics: [{ name: topic, maxMessageBytes: 1_000 }],
      telemetry,
    });
    await using _ = { [Symbol.asyncDispose]: () => producer.close(0) };
    const record = { topic, partition: 0, key: null, value: null, headers: [], timestamp: 0 };
    const result = producer.publish(record);
    // A refused record is retried until its time limit.
    const isRefused = () => producer.unhealthyReason?.includes("Set WEIR_KAFKA_BROKERS") === true;
    let outcome: string | undefined;
    void result.then((each) => (outcome = each.outcome));
    await expect.poll(() => outcome !== undefined || isRefused()).toBe(true);
    return outcome ?? "refused";
  };
  await chooseLog(db, "kafka");
  expect(await append()).toBe("refused");
  expect((await harness.eventLog.admin.logRanges(topic)).get(0)?.end).toBe(0n);
  await chooseLog(db, "postgres");
  expect(await append()).toBe("acknowledged");
  await expect(chooseLog(db, "kafka")).rejects.toThrow(/Unset it, or run `.*log move` with it/);
});

test("Kafka stays once Weir 0.3 has stored an event", async () => {
  await using own = await open();
  const { db } = own;
  await chooseLog(db, "kafka");
  await db.pool.query(
    `insert into consumer.checkpoint (group_id, topic, partition, owner, epoch, next_offset, high_water)
    values ('g', 't', 0, 'o', 1, 1, 1)`,
  );
  await expect(chooseLog(db, "postgres")).rejects.toThrow(/is Kafka\. Set WEIR_KAFKA_BROKERS\.$/);
});

test.each([
  ["kafka", {}, /is Kafka\. Set WEIR_KAFKA_BROKERS, or run `.*migrate` without it/],
  ["postgres", KAFKA, /is in PostgreSQL, .* Unset it, or run `.*migrate` with it to change to Kafka\.$/],
  ["postgres", OPENSEARCH, /^OpenSearch needs Kafka/],
] as const)(
  "with %s, a process with %j does not start, and the doctor says why",
  async (kind, env, remedy) => {
    await using own = await open();
    await chooseLog(own.db, kind);
    await using other = watch(own.db, env);
    expect(await Promise.race([other.ended, other.ready])).toMatch(remedy);
    const config = loadConfig(["database", "kafka", "opensearch"], { ...env, WEIR_DATABASE_URL: own.url });
    expect(await checkLogChoice(config)).toMatchObject([
      { check: "Event log", status: "problem", remedy: expect.stringMatching(remedy) },
    ]);
    expect(await readLogChoice(own.db.pool)).toEqual({ kind, isUsed: false });
  },
);

test("a process below the minimum version does not start, and the doctor says why", async () => {
  await using own = await open();
  await own.db.pool.query("update migration.minimum_version set version = '7.0.0', feature_level = 1000");
  const message = "This version of Weir is too old for the database, which needs 7.0.0 or newer.";
  await using old = watch(own.db, {}, true);
  expect(await Promise.race([old.ended, old.ready])).toContain(message);
  expect((await diagnose(own.url))["PostgreSQL schema"]).toMatchObject({ status: "problem", message });
});

test.concurrent.for([
  ["an earlier release created keeps Kafka, although it has no event", true],
  ["an interrupted first migration left behind is still new", false],
] as const)("a database that %s", async ([, isReleased], { expect }) => {
  await using database = await createDatabaseBefore("0061");
  await using db = openDatabase(database.url);
  if (isReleased) await db.pool.query("drop table migration.new_database");
  await migrate({ url: database.url, logger: silentLogger });
  const refusal = await chooseLog(db, "postgres").catch((error: Error) => error.message);
  expect(refusal).toBe(
    isReleased ? "This installation's event log is Kafka. Set WEIR_KAFKA_BROKERS." : undefined,
  );
  expect((await readLogChoice(db.pool))?.kind).toBe(isReleased ? "kafka" : "postgres");
});

test.concurrent("a running process ends when the choice changes", async ({ expect }) => {
  await using own = await open();
  await chooseLog(own.db, "postgres");
  await using running = watch(own.db, {});
  await running.ready;
  await chooseLog(own.db, "kafka");
  expect(await running.ended).toMatch(/is Kafka\. Set WEIR_KAFKA_BROKERS/);
});

test.concurrent("a server on Kafka starts without the database, and checks once that is back", async ({
  expect,
}) => {
  await using own = await open();
  await chooseLog(own.db, "postgres");
  await using proxy = await createProxy(own.url);
  await proxy.cut();
  await using db = openDatabase(proxy.url);
  await using worker = watch(db, KAFKA);
  await using server = watch(db, KAFKA, true);
  await server.ready;
  await proxy.restore();
  expect(await server.ended).toMatch(/is in PostgreSQL, .* accepted are in Kafka, and are not stored .*\.$/);
  expect(await Promise.race([worker.ended, worker.ready])).toMatch(/to change to Kafka\.$/);
});
