import { tmpdir } from "node:os";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { migrate } from "#event-store/setup.ts";
import { type Finding } from "#runtime/finding.ts";

import { startCommand } from "../../support/cli/command.ts";
import { readStatus } from "../../support/cli/status.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { silentLogger } from "../../support/logger.ts";
import { logOf } from "../../support/weir.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { runMixedLoad } from "./mixed-load.ts";
import { createOwnedDatabase, type OwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";

/** A plan with 20 connections, less 3 for superusers, 2 for a migration and 1 for psql. */
const LIMIT = 14;

const resources = new AsyncDisposableStack();
let database: OwnedDatabase;
let fixture: DeliveryFixture;
let env: Readonly<Record<string, string>>;

const asSuperuser = (text: string): Promise<unknown[]> => queryOnce(database.superuserUrl, text);
const limitTo = (count: number) => asSuperuser(`alter role ${database.name} connection limit ${count}`);

beforeAll(async () => {
  database = resources.use(await createOwnedDatabase());
  await migrate({ url: database.url, logger: silentLogger });
  await queryOnce(database.url, OUTBOX_INSTALL_SQL);
  await limitTo(LIMIT);
  env = { WEIR_OUTBOXES: `local=${database.url}`, WEIR_KAFKA_BROKERS: "", WEIR_PUBLISH_TIMEOUT: "5s" };
  const options = { databaseUrl: database.url, eventLog: "postgres", env, workers: false } as const;
  fixture = resources.use(await startDeliveryFixture(options));
});
afterAll(() => resources.disposeAsync());

async function runDoctor(): Promise<readonly Finding[]> {
  const options = { cwd: tmpdir(), env: { ...env, WEIR_DATABASE_URL: database.url } };
  const { stdout } = await startCommand(["doctor", "--json"], options).ended;
  return (JSON.parse(stdout) as { findings: Finding[] }).findings;
}

test("the doctor adds up the budgets, which pool settings raise", async () => {
  const check = async (more = {}) =>
    (await diagnose(database.url, { ...env, ...more }))["PostgreSQL connection limit"];
  expect(await check()).toMatchObject({
    status: "ok",
    message: expect.stringMatching(/up to 6, .* up to 8\./),
  });
  const pools = { WEIR_DATABASE_POOL: "6", WEIR_READ_DATABASE_POOL: "8" };
  expect(await check(pools)).toMatchObject({
    status: "problem",
    message: expect.stringMatching(/up to 12, .* up to 10\./),
  });
  expect(await check({ WEIR_DATABASE_CONNECTIONS: "10" })).toMatchObject({
    status: "note",
    message: expect.stringContaining("do not fit"),
  });
});

test("a server and a worker do all their work at once within the limit", async () => {
  const { weir } = fixture;
  const worker = await weir.startWorker();
  await runMixedLoad(fixture, database.superuserUrl, 4);
  expect(JSON.stringify([weir.log(), logOf(worker)])).not.toContain("too many connections");

  await limitTo(LIMIT + 3);
  expect(await readStatus(weir)).toEqual({ code: 0, problems: {} });
  expect(JSON.stringify(await runDoctor())).not.toMatch(/too many connections|are in use/);
  await worker.stop();
});

test("an event is accepted while searches and admin calls hold every shared connection", async () => {
  const { clients } = fixture;
  const blocker = new pg.Client(database.superuserUrl);
  await blocker.connect();
  await blocker.query("begin; lock events.event, admin.tenant");
  const blocked = Promise.all(
    [1, 2, 3].flatMap(() => [clients.search.searchEvents({}), clients.tenants.listTenants({})]),
  );
  try {
    const waiting = `select from pg_stat_activity where usename = '${database.name}' and wait_event_type = 'Lock'`;
    await expect.poll(async () => (await asSuperuser(waiting)).length).toBeGreaterThanOrEqual(3);
    await clients.ingest.createEvent({ event: toMessage(sketch({})) });
  } finally {
    await blocker.end();
  }
  await blocked;
});

test("when the slots run out, the status, the doctor and errors all say so", async () => {
  const { weir, clients } = fixture;
  const said = expect.stringContaining("has no free connection slots");
  const remedy = expect.stringContaining("Raise max_connections");
  // The server can still work on the connections that it has.
  await limitTo(2);
  expect((await readStatus(weir)).problems["postgresql"]).toEqual(said);
  expect(await runDoctor()).toContainEqual(expect.objectContaining({ status: "problem", remedy }));

  await limitTo(0);
  await asSuperuser(
    `select pg_terminate_backend(pid, 5000) from pg_stat_activity where usename = '${database.name}'`,
  );
  await expect
    .poll(async () => (await readStatus(weir)).problems)
    .toMatchObject({ postgresql: said, "event log": "in PostgreSQL, so new events are refused" });
  const naming = Object.entries((await readStatus(weir)).problems).filter(([, text]) =>
    text.includes("slots"),
  );
  expect(naming).toEqual([["postgresql", said]]);
  const findings = await runDoctor();
  expect(findings).toContainEqual(expect.objectContaining({ message: said, remedy }));
  expect(findings).toContainEqual(expect.objectContaining({ check: "Event log topics", message: said }));
  expect((await readStatus(weir)).problems).toSatisfy(
    (all: object) => !JSON.stringify(all).includes("PostgreSQL is unavailable"),
  );
  const rejections = await Promise.all([
    rejectionOf(clients.search.searchEvents({})),
    rejectionOf(clients.subscriptions.listSubscriptions({})),
    rejectionOf(clients.tail.tailEvents({})[Symbol.asyncIterator]().next()),
    rejectionOf(clients.ingest.createEvent({ event: toMessage(sketch({})) })),
  ]);
  expect(rejections.map(({ message }) => message)).toEqual([said, said, said, said]);
  const migration = startCommand(["migrate"], {
    cwd: tmpdir(),
    env: { ...env, WEIR_DATABASE_URL: database.url },
  });
  await expect
    .poll(() => migration.written, { timeout: 20_000 })
    .toContain("Waiting for a free connection slot");
  migration.kill("SIGKILL");
  await migration.ended;

  await limitTo(LIMIT);
  await expect.poll(() => clients.search.searchEvents({})).toBeDefined();
});
