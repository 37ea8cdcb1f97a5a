import { execFileSync } from "node:child_process";
import { readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { diagnoseEventLog } from "#event-log/open.ts";
import { migrate } from "#event-store/setup.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { CommitUnknownError, transaction } from "#postgres/db/tx.ts";

import { POSTGRES_DATABASE } from "../../dev/database/postgres.ts";
import { holdRestored } from "../../commands/restores/restore.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { auditClean } from "../support/server/cluster.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { openTail } from "../support/server/tailing.ts";
import { copyDatabase } from "../support/database.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir } from "../support/weir.ts";
import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";
import { openOneProcess } from "./one-process.ts";

const { folder, remove } = createServiceFolder("weir-log-outages-");
const postgres = await startLocalPostgres(folder);
beforeAll(async () => void (await migrate({ url: postgres.urlOf(POSTGRES_DATABASE), logger: silentLogger })));
afterAll(async () => {
  await postgres.stop();
  remove();
});

const copyMigrated = () => copyDatabase(postgres.urlOf("postgres"), POSTGRES_DATABASE);

const send = ({ ingest }: Clients, waitFor: Stage = Stage.ACCEPTED) =>
  ingest.createEvent({ event: toMessage(sketch()), waitFor }, { timeoutMs: 45_000 });

test("a server starts while the database is down, and what it acknowledges afterwards survives a crash", async () => {
  await using database = await copyMigrated();
  await postgres.stop();
  await using weir = await startWeir({ eventLog: "postgres", databaseUrl: database.url, until: "listening" });
  const clients = createClients(weir.baseUrl, await weir.token());
  const ingestStatus = async () =>
    (await fetch(`${weir.baseUrl}/readyz?service=weir.v1.IngestService`)).status;
  expect(await ingestStatus()).toBe(503);
  const address = new URL(database.url).host;
  const rejection = await rejectionOf(send(clients));
  expect(rejection).toMatchObject({ code: Code.Unavailable });
  expect(rejection.message).not.toContain(address);
  for (const path of ["/readyz", "/readyz?service=weir.v1.IngestService"]) {
    const report = await (await fetch(weir.baseUrl + path)).text();
    expect(report).toContain("ECONNREFUSED");
    expect(report).not.toContain(address);
  }
  expect(weir.log()).toContainEqual(
    expect.objectContaining({ dependency: "postgresql", reason: expect.stringContaining(address) as string }),
  );

  await postgres.start();
  await expect.poll(ingestStatus).toBe(200);
  await Promise.all(Array.from({ length: 20 }, () => send(clients)));
  await postgres.kill();
  // The backends of a killed PostgreSQL hold its shared memory until they notice.
  await expect.poll(() => postgres.start().then(() => true), { interval: 250 }).toBe(true);
  await weir.startWorker();

  await expect.poll(async () => (await clients.search.searchEvents({})).events).toHaveLength(20);
}, 120_000);

test("an append is not handed to a reader that last fetched before the database restarted", async () => {
  await using database = await copyMigrated();
  await using own = await openOneProcess(database.url);
  await own.publish("a");
  await postgres.stop();
  await postgres.start();

  expect(await own.publish("b")).toMatchObject({ position: { offset: 1n } });
  expect(own.received).toEqual(["0 a"]);
  await own.fetch();
  expect(own.received).toEqual(["0 a", "1 b"]);
});

test("after a failover to a copy that was behind, a record that was read before cannot take the offset of a new one", async () => {
  const [primary, copy] = [join(folder, "postgres"), join(folder, "copy")];
  await using fixture = await openWorkerFixture(1, await copyMigrated(), "postgres");
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let isHeld = false;
  await using _worker = fixture.work({
    wrap: (persist) =>
      Object.assign(Object.create(persist) as typeof persist, {
        async records(...call: Parameters<typeof persist.records>) {
          if (isHeld) {
            reached.resolve();
            await released.promise;
          }
          await persist.records(...call);
        },
      }),
  });
  const [first, lost, next] = eventRecords(fixture, 3);
  await fixture.publish(first!);
  await expect.poll(() => fixture.checkpoint(0)).toBe(1n);
  await postgres.stop();
  execFileSync("cp", ["-a", primary, copy]);
  await postgres.start();
  isHeld = true;
  await fixture.publish(lost!);
  await reached.promise;
  // A replica would have the claim under which that record was read, but the copy needed a restart.
  const { rows } = await fixture.db.pool.query<{ epoch: string }>("select epoch from consumer.checkpoint");

  await postgres.stop();
  rmSync(primary, { recursive: true });
  renameSync(copy, primary);
  await postgres.start();
  await fixture.db.pool.query("update consumer.checkpoint set epoch = $1", [rows[0]!.epoch]);
  await fixture.publish(next!);
  released.resolve();

  await expect.poll(() => fixture.checkpoint(0)).toBe(2n);
  const stored = await fixture.db.pool.query(
    `select convert_from(data, 'UTF8') as data from events.event order by "offset"`,
  );
  expect(stored.rows).toEqual([{ data: "event 0" }, { data: "event 2" }]);
}, 120_000);

test("a commit whose wait for the synchronous standby is cancelled does not count as durable", async () => {
  await using database = await copyMigrated();
  const env = { WEIR_PUBLISH_TIMEOUT: "3s" };
  await using weir = await startWeir({ eventLog: "postgres", databaseUrl: database.url, env });
  const clients = createClients(weir.baseUrl, await weir.token());
  await using db = openDatabase(database.url, { applicationName: "test" });
  const requireStandby = async (name: string) => {
    await db.pool.query(`alter system set synchronous_standby_names = '${name}'`);
    await db.pool.query("select pg_reload_conf()");
  };
  const cancelWait = (application: string) =>
    expect
      .poll(async () => {
        const text =
          "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep' and application_name = $1";
        return (await db.pool.query(text, [application])).rowCount;
      })
      .toBeGreaterThan(0);
  await db.pool.query("create table note ()");
  await using _released = { [Symbol.asyncDispose]: () => requireStandby("") };
  await requireStandby("absent");
  // The setting takes effect a moment after the reload.
  const write = () => transaction(db, (tx) => tx.query({ text: "insert into note default values" }));
  const failure = (async () => {
    for (;;) await write();
  })().catch((error: unknown) => error);
  await cancelWait("test");
  expect(await failure).toBeInstanceOf(CommitUnknownError);

  const sent = rejectionOf(send(clients));
  await cancelWait("weir log append");
  expect(await sent).toMatchObject({ reason: "PUBLISH_OUTCOME_UNKNOWN" });

  await requireStandby("");
  await expect.poll(() => send(clients).then(() => true)).toBe(true);
}, 60_000);

test("`weir restore` expires older tail cursors, and keeps the stored events accounted for", async () => {
  await using weir = await startWeir({ eventLog: "postgres", workers: true });
  const clients = createClients(weir.baseUrl, await weir.token());
  let cursor: string;
  {
    await using tail = await openTail(clients);
    await send(clients, Stage.STORED);
    await tail.events(1);
    ({ cursor } = tail);
  }

  await using db = openDatabase(weir.databaseUrl);
  expect(await holdRestored(db, [])).toContain("Older tail cursors have expired.");
  await weir.restartServer();

  const restarted = createClients(weir.baseUrl, await weir.token());
  const rejection = await rejectionOf(openTail(restarted, { start: { case: "cursor", value: cursor } }));
  expect(rejection).toMatchObject({ reason: "CURSOR_EXPIRED" });
  await using resumed = await openTail(restarted, {
    start: { case: "cursor", value: rejection.metadata["oldest_cursor"]! },
  });
  await send(restarted, Stage.STORED);
  expect(await resumed.events(2)).toHaveLength(2);
  expect(await auditClean(restarted)).toEqual({ stored: 2n, skipped: 0n });
});

test("delivery topics cannot be set on this log, and `weir doctor` says so beside its checks of the topics", async () => {
  await using weir = await startWeir({ eventLog: "postgres" });
  const named = { WEIR_TOPIC_DELIVERY_RESULTS: "results" };
  const message =
    "The delivery topics need Kafka, but the event log is in PostgreSQL. Unset WEIR_TOPIC_DELIVERY_RESULTS.";
  const worker = await weir.startWorker(named);
  expect((await worker.exited).code).toBe(1);
  expect(readFileSync(worker.logFile, "utf8")).toContain(message);

  const env = { ...named, WEIR_DATABASE_URL: weir.databaseUrl, WEIR_TOPIC_EVENTS_PARTITIONS: "3" };
  const findings = await diagnoseEventLog(undefined, env);
  expect(findings).toMatchObject([
    { check: "Delivery topics", status: "problem", message },
    { check: "Topic postgres~events", status: "ok", message: "It has 3 partitions and 0 records." },
    {
      check: "Topic postgres~dead-letters",
      status: "problem",
      remedy: expect.stringContaining("Set it to 1") as string,
    },
  ]);
});
