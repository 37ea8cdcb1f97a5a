import { expect, test, vi } from "vitest";

import { createSchemaGate } from "../../workers/schema-gate.ts";
import { createRecordingLogger } from "../support/kafka/broker.ts";
import { createProxy, openDatabase, withoutProbeTimeout } from "../support/postgres/fixture.ts";
import { createTestDatabase } from "../support/database.ts";

const soon = { timeout: 30_000, interval: 50 };

test("waits for an unavailable database, logs each reason once, and then continues", async () => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await proxy.cut();
  await using db = withoutProbeTimeout(openDatabase(proxy.url));
  const query = vi.spyOn(db.probes, "query");
  const log = createRecordingLogger();
  const gate = createSchemaGate(db, log, undefined, 20);
  const stop = new AbortController();
  const running = gate.run(stop.signal);

  await expect.poll(() => query.mock.calls.length, soon).toBeGreaterThan(3);
  const warnings = (): readonly unknown[] => log.lines.filter(([level]) => level === "warn");
  const unavailable = "Cannot read the database schema yet";
  expect(warnings()).toEqual([
    ["warn", unavailable, { reason: expect.stringContaining("ECONNREFUSED") as string }],
  ]);

  await proxy.restore();
  await gate.ready;
  expect(warnings()).toHaveLength(1);
  expect(log.lines.at(-1)).toEqual(["info", "The database is available", undefined]);
  stop.abort();
  await running;
});

test("accepts a newer schema with a warning, both at startup and while running", async () => {
  await using database = await createTestDatabase();
  await using db = withoutProbeTimeout(openDatabase(database.url));
  const apply = (name: string): Promise<unknown> =>
    db.pool.query("insert into migration.applied (name, sha256) values ($1, '')", [name]);
  await apply("9998_later.sql");
  const log = createRecordingLogger();
  const gate = createSchemaGate(db, log, 50);
  const stop = new AbortController();
  const running = gate.run(stop.signal);
  await gate.ready;
  expect(gate.ahead).toMatch(/^the schema is newer .*unknown migrations: 9998_later\.sql\): /);
  await apply("9999_latest.sql");
  await expect.poll(() => gate.ahead, soon).toContain("9998_later.sql, 9999_latest.sql");
  const warned = log.lines.filter(([level]) => level === "warn").map(([, , fields]) => fields);
  expect(warned).toEqual([
    { unknown: ["9998_later.sql"] },
    { unknown: ["9998_later.sql", "9999_latest.sql"] },
  ]);
  stop.abort();
  await running;
});
