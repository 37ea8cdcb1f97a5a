/** @module-tag kafka */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type Child, untilReady } from "../../../dev/process/child.ts";
import { cacheFolder, fetchKafkaJars } from "../../../dev/broker/jars.ts";
import { startKafka } from "../../../dev/broker/kafka.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { openBroker } from "../../kafka/broker.ts";
import { createProxy } from "../../postgres/fixture.ts";
import { createEmptyDatabase, createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { deleteTopics, readTopic } from "../../support/topic.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, httpRejectionOf, PROTOCOLS, rejectionOf, statusRejectionOf } from "../clients.ts";
import { sketch, toMessage, toStructured } from "../events.ts";

async function post(weir: Weir, token: string, event = sketch()): Promise<Response> {
  const { headers, body } = toStructured(event);
  const authorized = { ...headers, authorization: `Bearer ${token}` };
  return fetch(`${weir.baseUrl}/v1/events`, { method: "POST", headers: authorized, body });
}

async function readyServices(weir: Weir): Promise<Record<string, boolean>> {
  const response = await fetch(`${weir.baseUrl}/readyz`);
  const { services } = (await response.json()) as { services: Record<string, { ready: boolean }> };
  return Object.fromEntries(Object.entries(services).map(([name, { ready }]) => [name, ready]));
}

test("while PostgreSQL is unavailable events are accepted and reads are rejected, and reads recover afterwards", async () => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await using weir = await startWeir({ databaseUrl: proxy.url });
  const token = await weir.token();
  const { ingest, search } = createClients(weir.baseUrl, token);
  expect((await search.searchEvents({})).events).toEqual([]);

  await proxy.cut();
  await untilReady(weir.server, async () => !(await readyServices(weir))["weir.v1.SearchService"], {
    timeoutMs: 30_000,
  });
  expect(await readyServices(weir)).toMatchObject({
    "weir.v1.IngestService": true,
    "weir.v1.SearchService": false,
  });
  const { receipt } = await ingest.createEvent({ event: toMessage(sketch()) });
  expect(receipt?.position?.offset).toBeGreaterThanOrEqual(0n);
  expect((await post(weir, token)).status).toBe(200);
  for (const read of [() => search.searchEvents({}), () => search.getEvent({ name: "events/a:b" })]) {
    const rejection = await rejectionOf(read());
    expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
    expect(rejection.retryAfterMs).toBeGreaterThan(0);
  }

  await proxy.restore();
  await untilReady(weir.server, async () => (await readyServices(weir))["weir.v1.SearchService"] === true, {
    timeoutMs: 30_000,
  });
  expect((await search.searchEvents({})).events).toEqual([]);
});

test("a receipt reports ACCEPTED while PostgreSQL is unavailable, and STORED once it is back", async () => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await using weir = await startWeir({ databaseUrl: proxy.url, workers: true });
  const { ingest } = createClients(weir.baseUrl, await weir.token());
  const stageWithin = async (timeoutMs: number): Promise<Stage | undefined> => {
    const request = { event: toMessage(sketch()), waitFor: Stage.STORED };
    // Only the server has the deadline, so a slow machine cannot make the client give up first.
    const headers = { "connect-timeout-ms": String(timeoutMs) };
    return (await ingest.createEvent(request, { headers })).receipt?.stage;
  };
  expect(await stageWithin(60_000)).toBe(Stage.STORED);

  await proxy.cut();
  expect(await stageWithin(5_000)).toBe(Stage.ACCEPTED);

  const waiting = stageWithin(60_000);
  await proxy.restore();
  expect(await waiting).toBe(Stage.STORED);
}, 120_000);

test("an unmigrated database is reported with the command to run, while events are still accepted", async () => {
  await using database = await createEmptyDatabase();
  await using weir = await startWeir({ databaseUrl: database.url, until: "listening" });
  const token = await weir.token();
  const { ingest, search } = createClients(weir.baseUrl, token);
  await untilReady(weir.server, async () => (await readyServices(weir))["weir.v1.IngestService"] === true, {
    timeoutMs: 20_000,
  });
  const report = async (): Promise<object> => {
    const response = await fetch(`${weir.baseUrl}/readyz?service=weir.v1.SearchService`);
    return { ...((await response.json()) as object), status: response.status };
  };
  await expect.poll(report).toMatchObject({
    status: 503,
    reasons: [
      expect.stringMatching(
        /^postgresql: the schema is behind: the database lacks 0001\S+, .*: run `npm run migrate`$/,
      ),
    ],
  });
  const { deadLetters } = createWeirAdminClient({ baseUrl: weir.baseUrl, token });
  for (const read of [
    () => search.searchEvents({}),
    () => search.getEvent({ name: "events/a:b" }),
    () => deadLetters.listDeadLetters({}),
  ]) {
    const rejection = await rejectionOf(read());
    expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
    expect(rejection.message).toContain("the schema is behind");
    expect(rejection.message).toContain("npm run migrate");
    expect(rejection.retryAfterMs).toBeGreaterThan(0);
  }
  expect((await ingest.createEvent({ event: toMessage(sketch()) })).receipt?.position?.offset).toBe(0n);

  await migrate({ url: database.url, logger: silentLogger });
  await untilReady(weir.server, async () => (await readyServices(weir))["weir.v1.SearchService"] === true, {
    timeoutMs: 30_000,
  });
  expect((await search.searchEvents({})).events).toEqual([]);
  expect(weir.log().filter(({ level }) => level === "error")).toEqual([]);
});

describe("without a broker", () => {
  let weir: Weir;
  let token: string;
  beforeAll(async () => {
    weir = await startWeir({
      brokers: `127.0.0.1:${await freePort()}`,
      env: { WEIR_PUBLISH_TIMEOUT: "1s" },
      until: "listening",
    });
    token = await weir.token();
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  test.each(PROTOCOLS)(
    "an event sent over %s is rejected, and the error says that nothing was published",
    async (protocol) => {
      const { ingest } = createClients(weir.baseUrl, token, protocol);
      const rejection = await rejectionOf(ingest.createEvent({ event: toMessage(sketch()) }));
      expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE" });
      expect(rejection.message).toContain("Nothing was published");
      expect(rejection.metadata).toEqual({ cause: "BROKER_AWAY" });
      expect(rejection.retryAfterMs).toBe(1_000);
    },
  );

  test("an event sent over HTTP is rejected with 503 and Retry-After", async () => {
    const response = await post(weir, token);
    expect(response.headers.get("retry-after")).toBe("1");
    expect(await httpRejectionOf(response)).toMatchObject({
      status: 503,
      reason: "PRODUCER_UNAVAILABLE",
      retryAfterMs: 1_000,
    });
  });

  test("an event is still validated", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    const rejection = await rejectionOf(ingest.createEvent({ event: toMessage(sketch({ id: "" })) }));
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_ATTRIBUTES" });
    expect(await ingest.validateEvent({ event: toMessage(sketch()) })).toMatchObject({ valid: true });
  });
});

test("a broker's rejection is reported with its specific reason", async () => {
  await using broker = await openBroker();
  await using weir = await startWeir();
  const token = await weir.token();
  const { ingest } = createClients(weir.baseUrl, token);
  const large = sketch({ datacontenttype: "application/json" }, JSON.stringify("x".repeat(20_000)));
  // Kafka acknowledges a config change or a topic deletion once the controller has committed it. The broker applies it
  // later and accepts records until then, so each step below retries until the change has taken effect.
  const untilApplied = { timeout: 20_000 };

  await broker.admin.changeTopic(weir.topic, { "max.message.bytes": "10000" });
  const tooLarge = { code: Code.InvalidArgument, reason: "TOO_LARGE", retryAfterMs: undefined };
  const call = await vi.waitFor(
    () => rejectionOf(ingest.createEvent({ event: toMessage(large) })),
    untilApplied,
  );
  expect(call).toMatchObject(tooLarge);
  expect(call.violations.map(({ field }) => field)).toEqual(["event"]);
  expect(await httpRejectionOf(await post(weir, token, large))).toMatchObject({ ...tooLarge, status: 413 });
  await ingest.createEvent({ event: toMessage(sketch()) });

  await deleteTopics(weir.brokers, [weir.topic]);
  const missing = await vi.waitFor(async () => {
    const rejection = await rejectionOf(ingest.createEvent({ event: toMessage(sketch()) }));
    expect(rejection.metadata).toEqual({ cause: "TOPIC_MISSING" });
    return rejection;
  }, untilApplied);
  expect(missing).toMatchObject({
    code: Code.Unavailable,
    reason: "PRODUCER_UNAVAILABLE",
    retryAfterMs: 1_000,
  });
});

test("ingest is not ready while the broker rejects every record, and recovers when it accepts one", async () => {
  await using broker = await openBroker();
  await using weir = await startWeir();
  const token = await weir.token();
  const isIngestReady = async (): Promise<boolean> => {
    await post(weir, token);
    return (await readyServices(weir))["weir.v1.IngestService"] === true;
  };
  const setting = "message.timestamp.before.max.ms";

  await broker.admin.changeTopic(weir.topic, { [setting]: "0" });
  await untilReady(weir.server, async () => !(await isIngestReady()), { timeoutMs: 30_000 });
  const report = await fetch(`${weir.baseUrl}/readyz?service=weir.v1.IngestService`);
  expect(await report.json()).toMatchObject({
    reasons: [
      expect.stringMatching(/^kafka: .*INVALID_TIMESTAMP: the broker's clock and this server's clock/),
    ],
  });

  await broker.admin.changeTopic(weir.topic, { [setting]: "3600000" });
  await untilReady(weir.server, isIngestReady, { timeoutMs: 30_000 });
  expect((await post(weir, token)).status).toBe(200);
});

describe("with a broker that stops responding", () => {
  let broker: Child;
  let weir: Weir;
  let token: string;
  const stack = new AsyncDisposableStack();
  beforeAll(async () => {
    const folder = mkdtempSync(join(tmpdir(), "weir-frozen-"));
    stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
    const [port, controllerPort] = [await freePort(), await freePort()];
    const jars = await fetchKafkaJars(cacheFolder(), { say: () => {} });
    broker = await startKafka({
      jars,
      dataDir: join(folder, "kafka"),
      logDir: folder,
      port,
      controllerPort,
      // If frozen for longer than its session, the broker would briefly lead no partition after waking.
      settings: { "broker.session.timeout.ms": "60000" },
    });
    stack.defer(() => broker.stop());
    weir = stack.use(
      await startWeir({
        brokers: `127.0.0.1:${port}`,
        // Room for one record in flight and two queued behind it.
        env: { WEIR_REQUEST_TIMEOUT: "6s", WEIR_PRODUCER_QUEUE: "3" },
      }),
    );
    token = await weir.token();
  });
  afterAll(() => stack.disposeAsync());

  test("each sender learns at the deadline whether its event may have been written, and a retry is accepted", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    const [sent, waiting] = [toMessage(sketch()), toMessage(sketch())];
    await ingest.createEvent({ event: toMessage(sketch()) });

    process.kill(broker.pid, "SIGSTOP");
    try {
      const sentCall = rejectionOf(ingest.createEvent({ event: sent }));
      await untilReady(weir.server, async () => (await queued(weir)) === 1, { timeoutMs: 5_500 });
      const waitingCall = rejectionOf(ingest.createEvent({ event: waiting }));
      const waitingPost = post(weir, token).then(httpRejectionOf);
      await untilReady(weir.server, async () => (await queued(weir)) === 3, { timeoutMs: 5_500 });

      const overflow = await rejectionOf(ingest.createEvent({ event: toMessage(sketch()) }));
      expect(overflow).toMatchObject({
        code: Code.Unavailable,
        reason: "PRODUCER_UNAVAILABLE",
        retryAfterMs: 1_000,
      });
      expect(overflow.metadata).toEqual({ cause: "QUEUE_FULL" });
      const unknown = await sentCall;
      expect(unknown).toMatchObject({
        code: Code.Unavailable,
        reason: "PUBLISH_OUTCOME_UNKNOWN",
        retryAfterMs: 1_000,
      });
      expect(unknown.message).toMatch(/unknown whether.*Send it again/s);
      const unpublished = {
        code: Code.Unavailable,
        reason: "PRODUCER_UNAVAILABLE",
        metadata: { cause: "CANCELLED" },
      };
      expect(await waitingCall).toMatchObject(unpublished);
      expect(await waitingPost).toMatchObject({ ...unpublished, status: 503 });
    } finally {
      process.kill(broker.pid, "SIGCONT");
    }

    await untilReady(weir.server, async () => (await queued(weir)) === 0, { timeoutMs: 20_000 });
    const { receipt } = await ingest.createEvent({ event: sent });
    expect(receipt?.name).toContain(sent.id);
    const records = await readTopic(weir.brokers, weir.topic);
    const ids = records.map(({ headers }) => headers.find(([name]) => name === "ce_id")?.[1]?.toString());
    expect(ids).toContain(sent.id);
    expect(ids).not.toContain(waiting.id);
  });

  test("a batch reports what is known about each event at the deadline", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    const events = Array.from({ length: 5 }, (_, index) => toMessage(sketch({ source: `/batch/${index}` })));
    events[1] = toMessage(sketch({ id: "" }));

    process.kill(broker.pid, "SIGSTOP");
    try {
      const { results } = await ingest.batchCreateEvents({ events });
      const rejections = results.map(({ outcome }) =>
        outcome.case === "error" ? statusRejectionOf(outcome.value) : undefined,
      );
      const unknown = { code: Code.Unavailable, reason: "PUBLISH_OUTCOME_UNKNOWN", retryAfterMs: 1_000 };
      expect(rejections).toMatchObject([
        unknown,
        { code: Code.InvalidArgument, reason: "INVALID_ATTRIBUTES" },
        unknown,
        unknown,
        { code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE", metadata: { cause: "QUEUE_FULL" } },
      ]);
    } finally {
      process.kill(broker.pid, "SIGCONT");
    }
    await untilReady(weir.server, async () => (await queued(weir)) === 0, { timeoutMs: 20_000 });
    const { results } = await ingest.batchCreateEvents({ events: events.slice(2) });
    expect(results.map(({ outcome }) => outcome.case)).toEqual(["receipt", "receipt", "receipt"]);
  });
});

/** The records that are queued or in flight. */
async function queued(weir: Weir): Promise<number> {
  const page = await (await fetch(`${weir.baseUrl}/metrics`)).text();
  return Number(/^weir_producer_queue_records (\d+)$/m.exec(page)?.[1]);
}
