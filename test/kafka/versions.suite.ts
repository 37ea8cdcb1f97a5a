import { tmpdir } from "node:os";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { createAsyncIterable } from "@connectrpc/connect/protocol";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { ConsumerState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type OlderKafka, type OlderKafkaOptions, startOlderKafka } from "../../dev/broker/older/kafka.ts";
import { runWithEnv, startCommand } from "../support/cli/command.ts";
import { createTestDatabase } from "../support/database.ts";
import { uniqueName } from "../support/event-log/harness.ts";
import { brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { publish, sql } from "../support/server/poison.ts";
import { openTail } from "../support/server/tailing.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// One installation moves its log from PostgreSQL to Kafka, and then uses every method that reaches the broker. The tests
// run in order.

const SOON = { timeout: 30_000, interval: 200 };
const wait = { seconds: 25n };
const SOURCE = "/versions";
const filter = `source = "${SOURCE}"`;
const SESSIONS =
  "select from pg_stat_activity where datname = current_database() and application_name ~ '^weir (server|worker)'";

const eventOf = (id: string) => toMessage(sketch({ source: SOURCE, id }));
const nameOf = (id: string): string => `events/${encodeURIComponent(SOURCE)}:${id}`;

/** Declares the tests of both clients on one broker. */
export function describeKafkaVersion(options: OlderKafkaOptions, remark = "with default settings"): void {
  describe(`Kafka ${options.version} on ${options.mode} ${remark}`, () => {
    let broker: OlderKafka;
    beforeAll(async () => {
      broker = await startOlderKafka(options);
    }, INSTALL_MS);
    afterAll(() => broker[Symbol.asyncDispose]());
    // The default client goes first, and so meets a cluster that has no offsets topic yet.
    describe.each(CLIENTS.toReversed())("with %s", (client) => {
      declareTests(() => broker.address, client);
    });
  });
}

function declareTests(address: () => string, client: KafkaClientName): void {
  const stack = new AsyncDisposableStack();
  afterAll(() => stack.disposeAsync());
  const [topic, letterTopic, group] = [uniqueName("events"), uniqueName("dlq"), uniqueName("group")];
  const name = `consumers/${group}`;
  let env: Record<string, string>;
  let weir: Weir;
  let clients: Clients;

  const command = (...args: string[]) => startCommand(args, { cwd: tmpdir(), env }).ended;
  const cli = async (...args: string[]) =>
    runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() }, args);
  const describeGroup = async () => (await clients.consumers.getConsumer({ name })).consumer;
  const untilCaughtUp = () =>
    expect
      .poll(describeGroup, SOON)
      .toMatchObject({ observedState: ConsumerState.RUNNING, lag: 0n, unknown: "", strangers: [] });
  const listLetters = async () => (await clients.deadLetters.listDeadLetters({})).deadLetters;

  test("a topic's settings can be changed, and looking for a topic does not create it", async () => {
    await using broker = await openBroker(brokerConnection(address()), client);
    const { admin } = broker;
    const missing = broker.name("missing");
    expect(await admin.hasTopic(missing)).toBe(false);
    await expect(admin.logRanges(missing)).rejects.toThrow("not host");
    // The clients differ in whether this fails.
    await admin.committedOffsets(group, missing).catch(() => {});
    const changed = await broker.topic(1);
    await admin.changeTopic(changed, { "retention.ms": "86400000" });
    const retentions = async () =>
      Array.from((await admin.describeTopics([changed, missing])).values(), ({ config }) =>
        config.get("retention.ms"),
      );
    await expect.poll(retentions, SOON).toEqual(["86400000"]);
  });

  test("`weir log move` creates the topics, and copies a dead letter", { timeout: 120_000 }, async () => {
    const { url: databaseUrl } = stack.use(await createTestDatabase());
    const shared = { WEIR_PERSIST_GROUP: group, WEIR_KAFKA_CLIENT: client };
    {
      await using before = await startWeir({ eventLog: "postgres", serve: true, databaseUrl, env: shared });
      clients = createClients(before.baseUrl, await before.token());
      await publish(before, [{ value: Buffer.from("before the move") }]);
      await expect.poll(listLetters, SOON).toHaveLength(1);
      await untilCaughtUp();
    }
    await expect.poll(() => sql({ databaseUrl }, SESSIONS), SOON).toEqual([]);
    env = {
      ...shared,
      WEIR_DATABASE_URL: databaseUrl,
      WEIR_KAFKA_BROKERS: address(),
      WEIR_TOPIC_EVENTS: topic,
      WEIR_TOPIC_DEAD_LETTERS: letterTopic,
      WEIR_TOPIC_EVENTS_PARTITIONS: "3",
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_JWT_SECRET: "a secret that has at least thirty-two characters",
    };
    const moved = await command("log", "move", "--yes");
    expect(moved).toMatchObject({ code: 0, stderr: expect.any(String) as string });

    weir = stack.use(await startWeir({ brokers: address(), serve: true, databaseUrl, env }));
    clients = createClients(weir.baseUrl, await weir.token(), "gRPC");
    const { deadLetter } = await clients.deadLetters.getDeadLetter({ name: (await listLetters())[0]!.name });
    expect(deadLetter!.letterPosition).toMatchObject({ topic: letterTopic });
    expect(String(Buffer.from(deadLetter!.record!.value!))).toBe("before the move");
    await untilCaughtUp();
  });

  test("each way to publish stores an event, which a tail, a search and an export return", async () => {
    const { ingest, search } = clients;
    await using tail = await openTail(clients, { filter });
    const { receipt } = await ingest.createEvent({ event: eventOf("single"), waitFor: Stage.STORED });
    expect(receipt).toMatchObject({ stage: Stage.STORED, position: { topic } });
    await ingest.batchCreateEvents({ events: [eventOf("batched")], waitFor: Stage.STORED });
    const requests = createAsyncIterable([{ sequence: 1n, event: eventOf("streamed") }]);
    expect(await Array.fromAsync(ingest.streamEvents(requests))).toContainEqual(
      expect.objectContaining({ outcome: expect.objectContaining({ case: "receipt" }) as object }),
    );
    expect(await ingest.validateEvent({ event: eventOf("valid") })).toMatchObject({ valid: true });
    const waited = await search.waitForEvent({
      name: nameOf("streamed"),
      stage: Stage.STORED,
      timeout: wait,
    });
    expect(waited.stage).toBe(Stage.STORED);

    const pages = await Array.fromAsync(search.exportEvents({ filter, waitForStoring: true }));
    const found = await search.searchEvents({ filter });
    for (const events of [await tail.events(3), found.events, pages.flatMap((page) => page.events)])
      expect(events.map(({ cloudEvent }) => cloudEvent!.id).toSorted()).toEqual([
        "batched",
        "single",
        "streamed",
      ]);
    expect((await search.getEvent({ name: nameOf("single") })).event!.position).toEqual(receipt!.position);
    expect((await search.getEventChain({ name: nameOf("single") })).events).toHaveLength(1);
  });

  test("while the group is paused, its lag and an event's journey are read from the log", async () => {
    await clients.consumers.pauseConsumer({ name, wait });
    const { receipt } = await clients.ingest.createEvent({ event: eventOf("waiting") });
    expect((await clients.consumers.listConsumers({})).consumers).toMatchObject([
      { lag: 1n, oldestAge: {}, unknown: "" },
    ]);
    const { inFlight } = await clients.search.getEventJourney({
      name: nameOf("waiting"),
      position: receipt!.position!,
    });
    expect(inFlight).toHaveLength(1);
    await clients.consumers.resumeConsumer({ name, wait });
    await untilCaughtUp();
  });

  test("dead letters are read, replayed, redriven and dismissed", async () => {
    const { deadLetters, ingest, search } = clients;
    await sql(
      weir,
      `create function reject() returns trigger language plpgsql as $$ begin raise data_exception; end $$;
      create trigger reject before insert on events.event for each row execute function reject()`,
    );
    await ingest.batchCreateEvents({ events: [eventOf("replayed"), eventOf("redriven")] });
    await expect.poll(async () => (await deadLetters.getDeadLetterDepth({})).total, SOON).toBe(3n);
    await sql(weir, "drop trigger reject on events.event");

    const letter = (await listLetters()).find(({ id }) => id === "replayed")!;
    expect((await deadLetters.getDeadLetter({ name: letter.name })).deadLetter!.record).toBeDefined();
    const replay = await deadLetters.replayDeadLetters({ names: [letter.name], dryRun: false });
    expect(replay.published).toBe(1);
    const { redrive } = await deadLetters.startRedrive({ filter: 'id = "redriven"', dryRun: false });
    await expect
      .poll(async () => (await deadLetters.getRedrive({ name: redrive!.name })).redrive, SOON)
      .toMatchObject({ state: RedriveState.COMPLETED, counts: { replayed: 1n } });
    await expect.poll(async () => (await search.searchEvents({ filter })).events, SOON).toHaveLength(6);
    const dismissal = { all: true, note: "Not an event", dryRun: false };
    expect(await deadLetters.resolveDeadLetters(dismissal)).toMatchObject({ resolved: 1n });
  });

  test("a stopped group shows its offsets, and its checkpoints can be cleared", async () => {
    await untilCaughtUp();
    await clients.consumers.stopConsumer({ name, wait });
    expect(await describeGroup()).toMatchObject({ lag: 0n, unknown: "" });
    expect((await clients.consumers.clearCheckpoints({ name, dryRun: false })).cleared).not.toEqual([]);
    await clients.consumers.startConsumer({ name, wait });
    await untilCaughtUp();
  });

  test("the offsets can be reset, and storing continues", async () => {
    expect(await cli("consumers", "restart", group, "--to", "earliest", "--yes")).toMatchObject({ code: 0 });
    await untilCaughtUp();
    const time = timestampFromMs(Date.now());
    const { receipt } = await clients.ingest.createEvent({ event: eventOf("last"), waitFor: Stage.STORED });
    expect(receipt!.stage).toBe(Stage.STORED);
    const { partition, offset } = receipt!.position!;
    const target = { case: "time", value: time } as const;
    const { seeks } = await clients.consumers.restartConsumer({ name, target, dryRun: false, wait });
    expect(seeks[partition]).toMatchObject({ to: offset, repeated: 1n });
    await untilCaughtUp();
  });

  test("`weir audit` accounts for every offset, and `weir doctor` finds nothing wrong with Kafka", async () => {
    expect(await cli("audit")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("Every offset is accounted for") as string,
    });
    const { stdout } = await command("doctor");
    expect(stdout).toMatch(/^ok +Kafka version/m);
    expect(stdout).not.toMatch(/^(?!ok|note)\S+ +Kafka/m);
  });
}
