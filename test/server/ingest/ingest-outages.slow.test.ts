/** @module-tag kafka */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { untilReady } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { openBroker } from "../../support/kafka/broker.ts";
import { createProxy } from "../../support/postgres/fixture.ts";
import { createEmptyDatabase, createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { deleteTopics } from "../../support/topic.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, httpRejectionOf, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { post } from "./post.ts";

vi.setConfig({ testTimeout: 120_000 });

async function readyServices(weir: Weir): Promise<Record<string, boolean>> {
  const response = await fetch(`${weir.baseUrl}/readyz`);
  const { services } = (await response.json()) as { services: Record<string, { ready: boolean }> };
  return Object.fromEntries(Object.entries(services).map(([name, { ready }]) => [name, ready]));
}

test.concurrent("while PostgreSQL is unavailable receipts report ACCEPTED and reads are rejected, and both recover afterwards", async ({
  expect,
}) => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await using weir = await startWeir({
    databaseUrl: proxy.url,
    workers: true,
    env: { WEIR_WORKER_ROLES: "persist" },
  });
  const token = await weir.token();
  const { ingest, search } = createClients(weir.baseUrl, token);
  const stageWithin = async (timeoutMs: number): Promise<Stage | undefined> => {
    const request = { event: toMessage(sketch()), waitFor: Stage.STORED };
    // Only the server has the deadline, so a slow machine cannot make the client give up first.
    const headers = { "connect-timeout-ms": String(timeoutMs) };
    return (await ingest.createEvent(request, { headers })).receipt?.stage;
  };
  expect((await search.searchEvents({})).events).toEqual([]);
  expect(await stageWithin(60_000)).toBe(Stage.STORED);

  await proxy.cut();
  expect(await stageWithin(5_000)).toBe(Stage.ACCEPTED);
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

  const waiting = stageWithin(60_000);
  await proxy.restore();
  expect(await waiting).toBe(Stage.STORED);
  await untilReady(weir.server, async () => (await readyServices(weir))["weir.v1.SearchService"] === true, {
    timeoutMs: 30_000,
  });
  await expect.poll(async () => (await search.searchEvents({})).events).toHaveLength(5);
});

test.concurrent("startup does not wait for PostgreSQL, and events are accepted without it", async ({
  expect,
}) => {
  const databaseUrl = `postgres://weir:weir@127.0.0.1:${await freePort()}/weir`;
  // All that `weir migrate` of any release leaves in Kafka is the topics.
  await using broker = await openBroker();
  const env = { WEIR_TOPIC_EVENTS: await broker.topic(3) };
  await using weir = await startWeir({ databaseUrl, env, until: "listening" });
  const readyz = async () => {
    const response = await fetch(`${weir.baseUrl}/readyz`);
    return { status: response.status, report: (await response.json()) as unknown };
  };
  await expect.poll(readyz).toMatchObject({
    status: 200,
    report: {
      status: "partial",
      services: {
        "weir.v1.IngestService": { ready: true },
        "weir.v1.SearchService": {
          ready: false,
          reasons: [expect.stringMatching(/^postgresql: .*ECONNREFUSED/)],
        },
      },
    },
  });
  const { ingest } = createClients(weir.baseUrl, await weir.token());
  expect((await ingest.createEvent({ event: toMessage(sketch()) })).receipt?.position?.offset).toBe(0n);
});

test.concurrent("a server that cannot tell whether Kafka is the log creates no topic and accepts nothing, until it can", async ({
  expect,
}) => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await proxy.cut();
  await using broker = await openBroker();
  const env = { WEIR_PUBLISH_TIMEOUT: "2s" };
  await using weir = await startWeir({ databaseUrl: proxy.url, env, until: "listening" });
  const readyz = async () => (await fetch(`${weir.baseUrl}/readyz?service=weir.v1.IngestService`)).text();
  const { ingest } = createClients(weir.baseUrl, await weir.token());
  const publish = () => ingest.createEvent({ event: toMessage(sketch()) });
  await expect(publish()).rejects.toMatchObject({ code: Code.Unavailable });
  await expect.poll(readyz).toContain("unset WEIR_KAFKA_BROKERS");
  expect(await broker.admin.hasTopic(weir.topic)).toBe(false);

  await proxy.restore();
  await vi.waitFor(publish, { timeout: 30_000 });
});

test.concurrent("an unmigrated database is reported with the command to run, while events are still accepted", async ({
  expect,
}) => {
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
        /^postgresql: the schema is behind: the database lacks 0001\S+, .*: run `npm run weir -- migrate`$/,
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
    expect(rejection.message).toContain("npm run weir -- migrate");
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

describe("when the broker rejects records", () => {
  let weir: Weir;
  beforeAll(async () => {
    weir = await startWeir();
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  test("ingest is not ready while the broker rejects every record, and recovers when it accepts one", async () => {
    await using broker = await openBroker();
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

  // Last, because it deletes the topic.
  test("a broker's rejection is reported with its specific reason", async () => {
    await using broker = await openBroker();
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
});
