/** @module-tag both-logs */
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { encodeRecord } from "#event-log/record.ts";
import { findOldTransactions } from "#postgres/accounting/old-transactions.ts";
import { SHOW_FEATURE_LEVEL } from "#postgres/db/version-gate.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import {
  createWeirAdminClient,
  FindingActionKind,
  FindingSeverity,
  Provider,
  type WeirAdminClient,
} from "../../sdk/admin.ts";
import { checkKeys } from "../../server/keys/check.ts";
import { checkVacuum } from "../../server/status/vacuum.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { silentLogger } from "../support/logger.ts";
import { openLogOf } from "../support/event-log.ts";
import { createApiKey } from "../support/keys.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { doctor, problem } from "../support/cli/faults.ts";
import { readStatus, runCli } from "../support/cli/status.ts";
import { startConfirmedWorker } from "../support/retention.ts";

// The tests set times back in the database instead of waiting for a minute.

const soon = { timeout: 30_000, interval: 100 };
const LONG_AGO = "now() - interval '10 minutes'";

let fixture: DeliveryFixture;
let admin: WeirAdminClient;
let db: pg.Client;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
  admin = createWeirAdminClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  db = new pg.Client({ connectionString: fixture.weir.databaseUrl });
  await db.connect();
  await db.query(SHOW_FEATURE_LEVEL);
});
afterAll(async () => {
  await db.end();
  await fixture[Symbol.asyncDispose]();
});

/** The parts whose work has stopped. The fixture lacks some workers, which other parts report. */
async function parts(): Promise<string[]> {
  const { findings } = await admin.status.getStatus({});
  const problems = findings.filter(({ severity }) => severity === FindingSeverity.PROBLEM);
  return problems
    .map(({ part }) => part)
    .filter((part) => !/^(server$|consumers\/|subscriptions\/)/.test(part));
}

describe("with workers that do not deliver", () => {
  const stack = new AsyncDisposableStack();
  async function startWorker(role: string): Promise<void> {
    const worker = await fixture.weir.startWorker({ WEIR_WORKER_ROLES: role });
    stack.defer(() => worker.stop());
  }
  let maintainer: Promise<void> | undefined;
  async function untilMaintained(): Promise<void> {
    await (maintainer ??= startWorker("maintain"));
    await expect.poll(parts, soon).toEqual([]);
  }
  beforeAll(async () => {
    await startWorker("persist");
    await untilConsuming(fixture.weir);
    return () => stack.disposeAsync();
  });

  test("it is a problem until one of them has the role maintain", async () => {
    const { problems } = await readStatus(fixture.weir);
    await untilMaintained();
    expect(problems["maintain role"]).toMatch(/^No worker has the maintain role\. .*WEIR_WORKER_ROLES/);
  });

  test("the storage line has the size of the whole database", async () => {
    const { checks } = JSON.parse((await runCli(fixture.weir, "status", "--json")).stdout) as {
      checks: { name: string; detail: string; figures: { bytes: number; databaseBytes: number } }[];
    };
    const { detail, figures } = checks.find(({ name }) => name === "storage")!;
    expect(detail).toMatch(/The whole database has [\d.]+ MiB$/);
    expect(figures.databaseBytes).toBeGreaterThan(figures.bytes);
  });

  test("an empty list says so if it was filtered", async () => {
    const outputOf = async (line: string) => (await runCli(fixture.weir, ...line.split(" "))).stdout;
    expect(await outputOf("types list absent")).toBe("No event type matches.\n");
    expect(await outputOf("deliveries list --state failed")).toBe("No deliveries match.\n");
    expect(await outputOf("deliveries list")).toBe("No deliveries.\n");
  });

  test("a source that only rejects is a note and no failure, and junk to a healthy one is not even that", async () => {
    await untilMaintained();
    const { weir } = fixture;
    const { sources } = admin;
    const scheme = { provider: Provider.TOKEN, header: "X-Token" };
    for (const sourceId of ["healthy", "mistyped", "unused"])
      await sources.createSource({
        sourceId,
        source: { scheme, locations: { id: "none" } },
        secret: "right",
      });
    for (const [id, token] of [
      ["healthy", "right"],
      ["healthy", "junk"],
      ["mistyped", "wrong"],
    ] as const)
      await fetch(`${weir.baseUrl}/v1/inbound/${id}`, {
        method: "POST",
        body: "{}",
        headers: { "x-token": token },
      });
    // A browser's request neither causes the note nor hides it.
    for (const id of ["mistyped", "unused"]) await fetch(`${weir.baseUrl}/v1/inbound/${id}`);
    const counts = async () =>
      (await sources.listSources({})).sources.map(
        ({ health }) => `${health?.acceptedCount}/${health?.rejectedCount}`,
      );
    await expect.poll(counts, soon).toEqual(["1/1", "0/2", "0/1"]);

    await expect.poll(() => runCli(weir, "status"), soon).toMatchObject({ code: 0 });
    const { stdout } = await runCli(weir, "status");
    expect(stdout.split("\n").filter((line) => /^(other )?sources/.test(line))).toEqual([
      expect.stringMatching(
        /^sources\/mistyped +note +An inbound webhook only rejects .*SIGNATURE_MISMATCH.*: weir sources rejections sources\/mistyped$/,
      ),
      expect.stringMatching(/^other sources +ok +2 without problems$/),
    ]);
    const action = { purpose: "To see them", command: "weir sources rejections sources/mistyped" };
    expect((await admin.status.getStatus({})).findings).toContainEqual(
      expect.objectContaining({
        detail: `To see them, run: ${action.command}`,
        explanation: "",
        actions: [
          expect.objectContaining({
            ...action,
            kind: FindingActionKind.VIEW,
            resource: "sources/mistyped",
          }),
        ],
      }),
    );
    expect(JSON.parse((await runCli(weir, "status", "--json")).stdout).checks).toContainEqual(
      expect.objectContaining({ name: "sources/mistyped", actions: [action] }),
    );

    expect(await runCli(weir, "status", "--token", await weir.token({ scope: "admin.read" }))).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^sources +skipped .*sources\.read/m),
    });
    const narrow = await runCli(weir, "status", "--token", await weir.token({ scope: "sources.read" }));
    expect(narrow.stdout).toMatch(
      /^sources\/mistyped +note .*^consumers +skipped +needs the scope admin.read$/ms,
    );
  });

  test("a key that is about to expire is a warning, unless it is short-lived, unused or replaced", async () => {
    // Its scope, and in days from now its creation, expiry and last use.
    const keys = {
      due: ["a", -80, 10, 0],
      daily: ["a", -80, 11, -1],
      neighbour: ["a", -30, null, 0],
      expired: ["b", -80, -1, -1],
      distant: ["c", -300, 15, 0],
      young: ["d", -5, 10, 0],
      brief: ["e", -1, 0.1, 0],
      unused: ["f", -80, 1, null],
      forgotten: ["g", -80, 1, -9],
      replaced: ["h", -80, 1, -1],
      successor: ["h", -1.1, 90, 0],
    };
    const time = (n: number): string => `now() + $${n} * interval '1 day'`;
    for (const [id, values] of Object.entries(keys))
      await db.query(
        `insert into admin.api_key (id, hash, description, scopes, created_at, expires_at, last_used_at)
        values ($1::text, sha256($1::text::bytea), '', array['events.write:/' || $2], ${time(3)}, ${time(4)}, ${time(5)})`,
        [id, ...values],
      );
    const { code, stdout } = await runCli(fixture.weir, "status");
    await db.query("delete from admin.api_key");
    expect(stdout.match(/(?<= warning +)API key [^.]*/g)).toEqual([
      "API key expired has expired",
      "API key due expires soon",
      "API key daily expires soon",
    ]);
    expect(code).toBe(0);
  });

  test("a list that leaves out an expiring key says so, and alerts can ask for a longer one", async () => {
    await using database = openDatabase(fixture.weir.databaseUrl);
    await db.query(`insert into admin.api_key (id, hash, description, scopes, created_at, expires_at, last_used_at)
      select 'key-' || n, sha256(n::text::bytea), '', '{events.write}', now() - interval '80 days', now() + n * interval '1 hour', now()
      from generate_series(1, 21) as n`);
    const reports = [await checkKeys(database), await checkKeys(database, 21)];
    await db.query("delete from admin.api_key");
    expect(reports.map(({ findings, isComplete }) => [findings.length, isComplete])).toEqual([
      [20, false],
      [21, true],
    ]);
  });

  test("a check that fails is a problem, and a key that cannot be confirmed is shown no check", async () => {
    const token = await createApiKey(fixture.weir);
    const getStatus = (key: string) =>
      fetch(`${fixture.weir.baseUrl}/weir.admin.v1.StatusService/GetStatus?encoding=json&message={}`, {
        headers: { authorization: `Bearer ${key}` },
      });
    expect((await getStatus(token)).status).toBe(200);
    const unknown = await createApiKey(fixture.weir);
    await db.query("alter table admin.api_key rename to hidden");
    try {
      expect((await readStatus(fixture.weir)).problems).toEqual({
        "key expiry": expect.stringMatching(/^Key expiry could not be checked/),
      });
      // An unknown key makes the server try to load them all.
      await expect.poll(async () => (await getStatus(unknown)).status, soon).toBe(503);
      expect((await getStatus(token)).status).toBe(503);
    } finally {
      await db.query("alter table admin.hidden rename to api_key");
    }
  });

  test("a running group has a problem if a live worker reports one", async () => {
    const { group } = fixture.weir;
    await db.query(`insert into consumer.member select (jsonb_populate_record(m, '{"worker": "other", "error": "It is slow"}')).*
      from consumer.member as m limit 1`);
    expect((await readStatus(fixture.weir)).problems[`consumers/${group}`]).toMatch(
      /failing. Last error: It is slow. Workers: 2/,
    );
    await db.query(`update consumer.member set heartbeat_at = ${LONG_AGO} where worker = 'other'`);
    expect((await readStatus(fixture.weir)).problems).toEqual({});
    await db.query("delete from consumer.member where worker = 'other'");
  });

  test(
    "due webhooks are a problem only if they are the operator's, healthy, and held by no worker",
    { timeout: 90_000 },
    async () => {
      await untilMaintained();
      const url = `http://${CLOSED_ADDRESS}/`;
      const hour = Date.now() + 3_600_000;
      const excuses = [
        "update delivery.subscription set state = 'PAUSED' where id = $1",
        "update delivery.subscription set id = 'acme/' || id where id = $1",
        ...[
          "owner = 'throttled', lease_until = now() + interval '1 hour'",
          "failing_since = now()",
          `circuit = '{"state": "OPEN"}'`,
          `circuit = '{"state": "CLOSED", "holdUntil": ${hour}}'`,
        ].map(
          (change) => `update delivery.queue set ${change} from delivery.subscription as s
        where subscription = key and s.id = $1`,
        ),
      ];
      const excused = await Promise.all(excuses.map(() => fixture.webhook({ url })));
      const [pulled, ordered] = [await fixture.pull(), await fixture.webhook({ url }, { ordered: true })];
      await Promise.all([...excused, pulled].map((each) => each.publish("1")));
      await ordered.publish({ id: "head", subject: "key" }, { id: "next", subject: "key" });
      for (const [index, text] of excuses.entries()) await db.query(text, [excused[index]!.source.slice(1)]);
      await db.query(`update delivery.delivery
    set due_at = case event_id when 'head' then now() + interval '1 hour' else ${LONG_AGO} end`);
      const waiting = await fixture.webhook({ url });
      await waiting.publish("waiting");
      await db.query(
        "update delivery.delivery set due_at = now() + interval '1 hour' where event_id = 'waiting'",
      );
      expect(await parts()).toEqual([]);

      await db.query(`update delivery.delivery set due_at = ${LONG_AGO} where event_id = 'waiting'`);
      const { code, problems } = await readStatus(fixture.weir);
      expect(problems["webhooks"]).toMatch(
        new RegExp(
          `${waiting.name} has waited 1\\d min. Waiting subscriptions: 1. No worker with the deliver role`,
        ),
      );
      expect(problems["server"]).toMatch(/^No worker has the deliver role/);
      expect(code).toBe(1);
      await db.query("delete from delivery.delivery");
    },
  );
});

test("an old event is a problem only while its partition stands still and the group should run", async () => {
  const { topic } = fixture.weir;
  await using eventLog = await openLogOf(fixture.weir);
  await using telemetry = createTelemetry(silentLogger);
  await using producer = eventLog.createProducer({
    topics: [{ name: topic, maxMessageBytes: 1_000_000 }],
    telemetry,
  });
  await producer.ready;
  await db.query(`update consumer.checkpoint set updated_at = ${LONG_AGO}`);
  expect(await parts()).toEqual([]);

  const record = encodeRecord({ ...sketchEvent({ offset: 0n }), acceptTime: Date.now() - 600_000 }, topic, 3);
  expect(await producer.publish({ ...record, partition: 1 })).toMatchObject({ outcome: "acknowledged" });
  expect((await readStatus(fixture.weir)).problems["storing"]).toMatch(
    /^Events are not being stored. The oldest event has waited 1\d min, and no progress is made in partition 1\./,
  );
  expect(await doctor(fixture.weir, "Storing")).toMatchObject({
    ...problem("not being stored"),
    remedy: expect.stringMatching(/run: .*consumers show \S+$/),
    actions: [{ command: expect.stringContaining("consumers show") }],
  });
  // A takeover is no progress, but a new position is.
  await db.query("update consumer.checkpoint set updated_at = now(), epoch = epoch + 1");
  expect(await parts()).toEqual(["storing"]);
  await db.query("update consumer.checkpoint set updated_at = now(), generation = generation + 1");
  expect(await parts()).toEqual([]);

  const { name } = (await admin.consumers.listConsumers({})).consumers[0]!;
  await admin.consumers.pauseConsumer({ name });
  await db.query(`update consumer.control set changed_at = ${LONG_AGO};
    update consumer.checkpoint set updated_at = ${LONG_AGO}`);
  expect(await parts()).toEqual([]);
}, 60_000);

test("a view that blocks retention is reported with its name, until the worker stops", async () => {
  await db.query(`
    create table events.event_2020_01 partition of events.event for values from ('2020-01-01Z') to ('2020-02-01Z');
    create view public.january as table events.event_2020_01`);
  const worker = await startConfirmedWorker(fixture.weir, {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "13mo",
    WEIR_RETENTION_DROP: "false",
  });
  await expect.poll(parts, soon).toEqual(["maintain role"]);
  expect((await readStatus(fixture.weir)).problems["maintain role"]).toMatch(
    /retention: .*view january depends on table events.event_2020_01.* Drop what depends on it/,
  );
  await worker.stop();
  expect(await parts()).toEqual([]);
});

test("a transaction is old by its age, or by the transactions since if the role cannot see its age", async () => {
  await using own = openDatabase(fixture.weir.databaseUrl);
  const url = new URL(fixture.weir.databaseUrl);
  // A predefined role that may not read other roles' activity.
  url.searchParams.set("options", "-c role=pg_read_all_settings");
  await using restricted = openDatabase(url.href);
  const { id } = (await db.query<{ id: string }>("select pg_backend_pid()::text as id")).rows[0]!;
  const isOld = async (database: typeof own, ageMs: number, transactions: number): Promise<boolean> =>
    (await findOldTransactions(database, { ageMs, transactions })).some((each) => each.id === id);

  await db.query("begin isolation level repeatable read");
  expect.soft(await isOld(own, 0, 0)).toBe(false);
  await db.query("select");
  await own.pool.query("select pg_current_xact_id()");
  expect.soft([await isOld(own, 0, 1e9), await isOld(own, 1e9, 1)]).toEqual([true, false]);
  expect.soft([await isOld(restricted, 0, 1e9), await isOld(restricted, 1e9, 1)]).toEqual([false, true]);
  expect
    .soft(await checkVacuum(own, { ageMs: 0, transactions: 1e9 }))
    .toMatchObject([
      { status: "warning", message: expect.stringMatching(/process \d+ has kept dead rows for \d/) },
    ]);
  await db.query("rollback");
});

// This test comes last, because the change records a loss.
test("the doctor reports a log that is not the one that the group has read", async () => {
  const { weir } = fixture;
  await db.query("update consumer.checkpoint set log_id = 'another'");
  const check = weir.eventLog === "kafka" ? `Kafka topic ${weir.topic}` : "Storing";
  expect(await doctor(weir, check)).toMatchObject(problem("was recreated"));
});
