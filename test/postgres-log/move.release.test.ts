/** @module-tag kafka */
import { randomBytes } from "node:crypto";
import { tmpdir } from "node:os";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { createCopier } from "#event-log/dead-letters/copies.ts";
import { type EventLog, type OutgoingRecord } from "#event-log/log.ts";
import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { readLogChoice } from "#event-store/log-choice.ts";
import { ErrorInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { OnLag } from "#gen/weir/v1/tail_pb.ts";
import { deleteAccountingRows } from "#postgres/accounting/retention.ts";
import { loadConfig } from "#runtime/config.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createReconcile } from "../../workers/dead-letters/reconcile.ts";
import { type Run, runInProcess, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { createApplication } from "../support/outbox/application.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { publish } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { openTail } from "../support/server/tailing.ts";
import { createTestDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { silentLogger } from "../support/logger.ts";
import { expire } from "../support/persist.ts";

const NEVER = new AbortController().signal;
const DAY_MS = 86_400_000;
const OLD_IDS = ["a", "b", "c", "d", "e", "f"];

const idsOf = (events: readonly Event[]): string[] => events.map(({ cloudEvent }) => cloudEvent!.id);

async function cli({ weir }: DeliveryFixture, ...args: string[]): Promise<Run> {
  return runInProcess([...args, "--url", weir.baseUrl, "--token", await weir.token()]);
}

/** Appends a record that is no event to the last partition, which Kafka's topic will not have. */
async function appendPoison(log: EventLog, id: string): Promise<void> {
  const [topic] = log.topics;
  await using producer = log.createProducer({ topics: [topic], telemetry: createTelemetry(silentLogger) });
  await producer.ready;
  // The index keeps only the start of a record, so an erasure has to read the copy to find this text.
  const value = Buffer.from(
    JSON.stringify({ id, source: "/poison", pad: "x".repeat(600), owner: `${id}@example.com` }),
  );
  const record: OutgoingRecord = {
    topic: topic.name,
    partition: 2,
    key: null,
    value,
    headers: [],
    timestamp: Date.now(),
  };
  expect(await producer.publish(record)).toMatchObject({ outcome: "acknowledged" });
}

test("an installation moves from PostgreSQL to Kafka, and stays whole", { timeout: 300_000 }, async () => {
  await using broker = await openBroker();
  const [topic, letterTopic, group] = [broker.name("events"), broker.name("dlq"), broker.name("group")];
  await using _ = broker.owning(topic, letterTopic);
  await using database = await createTestDatabase();
  await using shop = await createApplication();
  await using db = openDatabase(database.url, { statementTimeoutMs: 120_000 });
  const onPostgres = {
    WEIR_DATABASE_URL: database.url,
    WEIR_PERSIST_GROUP: group,
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
    WEIR_TOPIC_EVENTS_PARTITIONS: "3",
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
  };
  const brokers = kafkaBrokers();
  const onKafka = {
    ...onPostgres,
    WEIR_KAFKA_BROKERS: brokers,
    WEIR_TOPIC_EVENTS: topic,
    WEIR_TOPIC_DEAD_LETTERS: letterTopic,
    WEIR_TOPIC_EVENTS_PARTITIONS: "2",
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "2",
  };
  const move = (flags: string[], env = {}) =>
    startCommand(["log", "move", ...flags], { cwd: tmpdir(), env: { ...onKafka, ...env } });
  const column = async (text: string): Promise<unknown[]> =>
    (await db.pool.query<object>(text)).rows.map((row) => Object.values(row)[0]);
  const record = (id: string) =>
    shop.app.query("select weir.record_event('placed', '/shop', '{}', id => $1)", [id]);
  const countCopies = async (): Promise<bigint> =>
    [...(await broker.admin.logRanges(letterTopic)).values()].reduce((sum, { end }) => sum + end, 0n);
  await using oldLog = await openEventLog(loadConfig([...LOG_SETTINGS], onPostgres), silentLogger);

  // On PostgreSQL: events with pending deliveries, an outbox, a tail, and dead letters, of which one is erased.
  const began = timestampFromMs(Date.now() - 60_000);
  await using before = await startDeliveryFixture({
    eventLog: "postgres",
    databaseUrl: database.url,
    env: onPostgres,
    workers: false,
  });
  const worker = await before.weir.startWorker();
  const pulled = await before.pull();
  const { source, name: subscription } = pulled;
  const filter = `source = "${source}"`;
  let oldCursor: string;
  {
    await using tail = await openTail(before.clients, { filter });
    oldCursor = tail.cursor;
  }
  for (const id of OLD_IDS) await pulled.publish({ id, subject: id });
  await record("relayed");
  for (const id of ["replayed", "erased-before", "erased-after"]) {
    await appendPoison(oldLog, id);
    await expect.poll(() => column("select id from consumer.dead_letter")).toContain(id);
  }
  await expect.poll(() => column("select id from events.event")).toContain("relayed");

  // Every problem is listed with its remedy.
  expect(await cli(before, "consumers", "pause", group)).toMatchObject({ code: 0 });
  await appendPoison(oldLog, "late");
  const erasure = { filter: 'id = "erased-before"', dryRun: false, cancelDeliveries: true, reason: "test" };
  await before.clients.erasures.startErasure(erasure);
  const used = await broker.topic(1);
  await publish({ brokers, topic: used }, [{ value: Buffer.from("another's") }]);
  const others = {
    WEIR_TOPIC_EVENTS: used,
    WEIR_TOPIC_DEAD_LETTERS: used + "-absent",
    WEIR_PERSIST_GROUP: "another",
  };
  const refused = await move(["--yes"], others).ended;
  expect(refused.code).toBe(1);
  expect(refused.stderr.split("\n").filter((line) => line.startsWith("- "))).toEqual([
    expect.stringMatching(/Weir is running: a server at .*, a worker at .* Stop the servers/),
    expect.stringMatching(/is not empty, .* set WEIR_TOPIC_EVENTS to a new name/),
    expect.stringContaining(`Set WEIR_PERSIST_GROUP=${group}.`),
    expect.stringMatching(/1 record still to be stored\. Start the workers .*consumers resume/),
    expect.stringMatching(/erasures\/1 has not finished\. Start the workers/),
  ]);
  expect(await cli(before, "consumers", "resume", group)).toMatchObject({ code: 0 });
  await expect.poll(() => column("select state from admin.erasure")).toEqual(["COMPLETED"]);
  expect(await cli(before, "consumers", "pause", group)).toMatchObject({ code: 0 });
  await Promise.all([before.weir.server.stop(), worker.stop()]);
  await expect
    .poll(() =>
      column(
        "select pid from pg_stat_activity where datname = current_database() and application_name ~ '^weir (server|worker)'",
      ),
    )
    .toEqual([]);
  await record("pending");

  // The two oldest have left the log, which has kept a copy of the one that is unresolved.
  await db.pool.query(`update consumer.dead_letter set time = time - interval '31 days';
    update event_log.batch set appended_at = now() - interval '31 days' from event_log.partition
    where id = partition_id and topic = '${POSTGRES_TOPICS.deadLetters}' and end_offset <= 2`);
  await createCopier(db, oldLog.admin, oldLog.topics[1])(NEVER);
  await oldLog.applyRetention!(group, NEVER);
  expect(await column('select "offset" from event_log.dead_letter_copy where "offset" < 2')).toEqual(["0"]);

  await db.pool.query(`create table public.lost as select * from consumer.dead_letter where id = 'late';
    delete from consumer.dead_letter where id = 'late'`);
  const incomplete = await move(["--yes"], { WEIR_TOPIC_DEAD_LETTERS: used }).ended;
  expect(incomplete.code).toBe(1);
  expect(incomplete.stderr).toMatch(
    /not this installation's dead letters.*\n.*audit cannot account for 1 record.*\n.*1 record still to be indexed/,
  );
  await db.pool.query("insert into consumer.dead_letter table public.lost");

  expect(await move([], { WEIR_TOPIC_EVENTS: await broker.topic(1) }).ended).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(
      "has 1 partition, not 2. Delete it, or set WEIR_TOPIC_EVENTS_PARTITIONS=1.",
    ),
  });

  const plan = await move([]).ended;
  expect(plan).toMatchObject({ code: 0, stdout: expect.stringMatching(/Copy 3 dead letters.*add --yes/s) });
  expect(await broker.admin.hasTopic(topic)).toBe(false);

  // With the lock of pg_dump, a move waits just before its commit. The first is killed there, and an append races the second.
  const waiting = (query: string): Promise<unknown[]> =>
    column(
      `select pid from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query ~ '${query}'`,
    );
  {
    using stack = new DisposableStack();
    const dump = stack.adopt(await db.pool.connect(), (client) => client.release(true));
    const lock = "begin; lock table event_log.batch in access share mode";
    await dump.query(lock);
    const killed = move(["--yes"]);
    await expect.poll(() => waiting("truncate"), { timeout: 60_000 }).toHaveLength(1);
    killed.kill("SIGKILL");
    await killed.ended;
    await dump.query(`commit; ${lock}`);
    expect(await readLogChoice(db.pool)).toMatchObject({ kind: "postgres" });
    expect(await countCopies()).toBe(3n);

    const second = move(["--yes"]);
    await expect.poll(() => waiting("truncate"), { timeout: 60_000 }).toHaveLength(1);
    const append = db.pool
      .query("select event_log.append($1, 1, 1, '{0}', '{1}', '{0}', array['x'::bytea])", [
        POSTGRES_TOPICS.events,
      ])
      .catch((error: Error) => error.message);
    await expect.poll(() => waiting("event_log.append")).toHaveLength(1);
    await dump.query("commit");
    expect(await second.ended).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/Kafka is now this installation's event log.*workers stay paused/s),
    });
    expect(await append).toMatch(/event log is Kafka/);
  }
  expect(await column("select 1 from event_log.batch union all select 1 from event_log.topic")).toEqual([]);
  expect(await move(["--yes"]).ended).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("Nothing was changed"),
  });
  // The killed move and the second one have each copied the three dead letters.
  expect(await countCopies()).toBe(6n);

  // On Kafka, with fewer partitions.
  await using after = await startDeliveryFixture({
    eventLog: "kafka",
    databaseUrl: database.url,
    env: onKafka,
  });
  const { clients } = after;
  expect((await clients.deadLetters.listDeadLetters({})).deadLetters).toHaveLength(3);
  expect((await cli(after, "consumers", "show", group)).stdout).toMatch(/paused/i);
  expect(await cli(after, "consumers", "resume", group)).toMatchObject({ code: 0 });
  await using fresh = await openTail(clients, { filter });
  for (const id of ["g", "h"]) {
    await clients.ingest.createEvent({ event: toMessage(sketch({ source, id, subject: "new" })) });
    expect(idsOf(await fresh.events(1))).toEqual([id]);
  }
  const all = [...OLD_IDS, "g", "h"];
  expect(idsOf((await clients.search.searchEvents({ filter })).events).toSorted()).toEqual(all);
  const { deliveries } = await clients.deliveries.pullDeliveries({ subscription, maxCount: 100 });
  expect(idsOf(deliveries.map(({ event }) => event!)).toSorted()).toEqual(all);
  await expect
    .poll(() => column("select id || ' ' || topic from events.event where source = '/shop' order by id"))
    .toEqual([`pending ${topic}`, `relayed ${POSTGRES_TOPICS.events}`]);
  const journey = await clients.search.getEventJourney({ name: "events/%2Fshop:relayed" });
  expect(journey).toMatchObject({ inFlight: [], unknown: [] });
  expect(journey.stations.map(({ station }) => station.case)).toEqual(
    expect.arrayContaining(["recorded", "stored"]),
  );
  const backfill = await after.pull({}, { filter });
  const recover = ["recover", backfill.name.split("/")[1]!, "--since=now-1h", "--mode=missing", "--yes"];
  expect(await cli(after, "deliveries", ...recover)).toMatchObject({ code: 0 });
  await expect.poll(() => backfill.deliveries()).toHaveLength(all.length);

  // An older cursor expires, and its replacement misses nothing. A new tail reaches back before the move, and can be resumed there.
  const fromOld = { filter, start: { case: "cursor", value: oldCursor } } as const;
  const expired = await openTail(clients, fromOld).catch((error: unknown) => error);
  expect(expired).toMatchObject({
    code: Code.OutOfRange,
    rawMessage: expect.stringContaining("moved to Kafka"),
  });
  const [info] = ConnectError.from(expired).findDetails(ErrorInfoSchema);
  expect(info?.reason).toBe("CURSOR_EXPIRED");
  await using oldest = await openTail(clients, {
    filter,
    start: { case: "cursor", value: info!.metadata["oldest_cursor"]! },
  });
  expect(idsOf(await oldest.events(all.length)).toSorted()).toEqual(all);
  await using skipping = await openTail(clients, { ...fromOld, onLag: OnLag.SKIP });
  // A gap counts all records of the old log, whatever the filter: the 6 OLD_IDS, 1 relayed event and 4 poison records.
  expect(await skipping.next()).toMatchObject({ case: "gap", value: { reason: "EXPIRED", missed: 11n } });
  expect(idsOf(await skipping.events(2))).toEqual(["g", "h"]);
  await using last = await openTail(clients, { filter, start: { case: "last", value: 3 } });
  const resumeAt = last.cursor;
  expect(idsOf(await last.events(1))).toEqual(["f"]);
  await using atMove = await openTail(clients, {
    filter,
    start: { case: "cursor", value: (await last.heartbeat()).cursor },
  });
  for (const tail of [last, atMove]) expect(idsOf(await tail.events(2))).toEqual(["g", "h"]);
  await using resumed = await openTail(clients, { filter, start: { case: "cursor", value: resumeAt } });
  expect(idsOf(await resumed.events(3))).toEqual(["f", "g", "h"]);
  await using since = await openTail(clients, { filter, start: { case: "fromTime", value: began } });
  expect(idsOf(await since.events(all.length)).toSorted()).toEqual(all);

  // The copies of the dead letters are Weir's own, and can be erased and replayed.
  const { admin, telemetry } = broker;
  await createReconcile({
    db,
    admin,
    letters: { name: letterTopic },
    owner: { group, topic },
    telemetry,
    log: silentLogger,
  })(new Date(), NEVER);
  expect(await clients.deadLetters.getDeadLetterDepth({})).toMatchObject({ unresolved: 3n, foreign: 0n });
  expect(
    await cli(after, "erase", "--containing=erased-after@example.com", "--reason=test", "--yes"),
  ).toMatchObject({ code: 0 });
  expect(await column("select id from consumer.dead_letter where erased_at is not null order by id")).toEqual(
    ["erased-after", "erased-before"],
  );
  await clients.deadLetters.replayDeadLetters({ filter: "id = replayed", dryRun: false });
  await expect
    .poll(() => column("select topic from consumer.dead_letter where id = 'replayed' order by attempt"))
    .toEqual([POSTGRES_TOPICS.events, topic]);
  await clients.deadLetters.resolveDeadLetters({ filter: 'source = "/poison"', dryRun: false });

  // Nothing is reported, and the group can be controlled.
  expect(await cli(after, "audit")).toMatchObject({ code: 0 });
  await expect.poll(() => cli(after, "status")).toMatchObject({ code: 0 });
  const doctor = await startCommand(["doctor", "--json"], { cwd: tmpdir(), env: onKafka }).ended;
  expect(doctor.stdout).toContain(topic);
  expect(doctor.stdout).not.toMatch(/recreated|postgres~/);
  expect(await cli(after, "consumers", "stop", group)).toMatchObject({ code: 0 });
  await expect.poll(() => admin.groupMembers(group)).toEqual([]);
  await clients.consumers.clearCheckpoints({ name: `consumers/${group}`, dryRun: true });

  // Retention removes the events of both logs, and the row of the dead letter that no topic has.
  const later = new Date(Date.now() + 70 * DAY_MS);
  await expire(db, later);
  expect((await clients.search.searchEvents({ filter })).events).toEqual([]);
  await expect(
    openTail(clients, { start: { case: "cursor", value: resumeAt } }).then((tail) => tail.events(1)),
  ).rejects.toMatchObject({ code: Code.OutOfRange });
  expect(await cli(after, "audit")).toMatchObject({ code: 0 });
  const startsOf = async (name: string) => ({ topic: name, starts: await admin.logRanges(name) });
  const starts = { events: await startsOf(topic), deadLetters: await startsOf(letterTopic) };
  expect(await deleteAccountingRows(db, { cutoff: later, ...starts }, NEVER)).toMatchObject({
    dead_letter: 1,
  });
});
