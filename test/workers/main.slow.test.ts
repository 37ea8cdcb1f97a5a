/** @module-tag kafka */
import { expect, test } from "vitest";

import { createProxy } from "../support/postgres/fixture.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";

const soon = { timeout: 30_000 };

test("stores events, reports that it is ready, and shuts down cleanly", async () => {
  await using fixture = await openWorkerFixture(2);
  await using workers = await startWorkerProcess(fixture);
  await fixture.publish(...eventRecords(fixture, 10, 0), ...eventRecords(fixture, 10, 1));
  await expect.poll(() => fixture.rows(), soon).toBe(20);
  await expect
    .poll(() => workers.readyz(), soon)
    .toMatchObject({
      status: "ready",
      services: {
        persist: { ready: true, reasons: [] },
        index: { ready: true, reasons: [] },
        maintain: { ready: true, reasons: [] },
      },
      dependencies: { kafka: { ready: true }, postgresql: { ready: true } },
    });
  await expect.poll(async () => (await fetch(`${workers.url}/readyz`)).status, soon).toBe(200);
  expect(await (await fetch(`${workers.url}/healthz`)).json()).toEqual({ status: "ok" });
  const metrics = await fetch(`${workers.url}/metrics`);
  expect(metrics.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  expect(await metrics.text()).toContain('weir_persist_records_total{outcome="written"} 20');
  expect((await fetch(`${workers.url}/else`)).status).toBe(404);
  const post = await fetch(`${workers.url}/readyz`, { method: "POST" });
  expect([post.status, post.headers.get("allow")]).toEqual([405, "GET, HEAD"]);

  await workers.child.stop();
  expect(workers.child.exit()).toEqual({ code: 0, signal: null });
  expect(await fixture.broker.members(fixture.group)).toBe(0);
  expect([await fixture.committed(0), await fixture.committed(1)]).toEqual([10n, 10n]);
});

test("runs only the configured roles", async () => {
  await using fixture = await openWorkerFixture();
  await using workers = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "maintain" });
  await expect.poll(() => workers.readyz(), soon).toMatchObject({ status: "ready" });
  expect(Object.keys((await workers.readyz())!.services)).toEqual(["maintain"]);
  expect(await fixture.broker.members(fixture.group)).toBe(0);
});

test("exits if migrations are missing, and says what to run", async () => {
  await using fixture = await openWorkerFixture();
  await using database = await createEmptyDatabase();
  await using workers = await startWorkerProcess(fixture, { WEIR_DATABASE_URL: database.url });
  expect(await workers.child.exited).toEqual({ code: 1, signal: null });
  expect(workers.output()).toMatch(
    /The database is missing the migrations 0001_events\.sql, .*: run `npm run weir -- migrate`, then start again/,
  );
});

test("reports an unavailable PostgreSQL or Kafka, and continues when it is back", async () => {
  await using fixture = await openWorkerFixture();
  await using proxy = await createProxy(fixture.databaseUrl);
  await proxy.cut();
  await using workers = await startWorkerProcess(fixture, { WEIR_DATABASE_URL: proxy.url });
  await expect
    .poll(() => workers.readyz(), soon)
    .toMatchObject({
      status: "not_ready",
      services: { persist: { ready: false }, maintain: { ready: false } },
      dependencies: { kafka: { ready: true }, postgresql: { ready: false } },
    });
  expect(JSON.stringify(await workers.readyz())).not.toContain(new URL(proxy.url).host);
  expect((await fetch(`${workers.url}/readyz`)).status).toBe(503);
  expect((await fetch(`${workers.url}/healthz`)).status).toBe(200);
  await proxy.restore();
  await fixture.publish(...eventRecords(fixture, 3));
  await expect.poll(() => fixture.rows(), soon).toBe(3);
  await expect.poll(() => workers.readyz(), soon).toMatchObject({ status: "ready" });

  await using brokerless = await startWorkerProcess(fixture, { WEIR_KAFKA_BROKERS: CLOSED_ADDRESS });
  await expect
    .poll(() => brokerless.readyz(), soon)
    .toMatchObject({
      status: "not_ready",
      services: { persist: { ready: false }, redrive: { ready: false }, maintain: { ready: false } },
      dependencies: { kafka: { ready: false }, postgresql: { ready: true } },
    });
  await brokerless.child.stop();
  expect(brokerless.child.exit()).toEqual({ code: 0, signal: null });
}, 90_000);

test("names an invalid setting", async () => {
  await using fixture = await openWorkerFixture();
  await using workers = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "persist,dance" });
  expect(await workers.child.exited).toEqual({ code: 1, signal: null });
  expect(workers.output()).toContain("WEIR_WORKER_ROLES");
});
