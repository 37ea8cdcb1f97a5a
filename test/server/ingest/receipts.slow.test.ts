import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { type Receipt, Stage } from "#gen/weir/v1/event_pb.ts";

import { describeJourney } from "../../../cli/journey/format.ts";
import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Clients, createClients, type Protocol, PROTOCOLS } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { journeyOf, positionOf } from "../../support/server/journey.ts";
import { sql } from "../../support/server/poison.ts";

let weir: Weir;
let token: string;
let clients: Clients;
beforeAll(async () => {
  // The poll interval is longer than the deadline of `create`, so receipts depend on notifications.
  weir = await startWeir({ workers: true, env: { WEIR_PROGRESS_WAITS: "300", WEIR_PROGRESS_POLL: "1m" } });
  token = await weir.token();
  clients = createClients(weir.baseUrl, token);
  // Makes PostgreSQL reject these events as it would an unstorable one.
  await sql(
    weir,
    `create function reject_event() returns trigger language plpgsql as $$ begin
       if new.type = 'rejected' then raise exception 'not this one' using errcode = '22023'; end if; return new; end $$`,
  );
  await sql(
    weir,
    "create trigger rejecting before insert on events.event for each row execute function reject_event()",
  );
  // The first event waits for the worker to join its group.
  await create(sketch(), 60_000);
});
afterAll(() => weir[Symbol.asyncDispose]());

async function create(
  event = sketch(),
  timeoutMs = 20_000,
  { ingest } = clients,
): Promise<Receipt | undefined> {
  const request = { event: toMessage(event), waitFor: Stage.STORED };
  return (await ingest.createEvent(request, { timeoutMs })).receipt;
}

describe("a receipt that waits until the event is stored", () => {
  test.each(PROTOCOLS)("reports STORED over %s, and the event can then be read", async (protocol) => {
    const own = createClients(weir.baseUrl, token, protocol);
    const receipt = await create(sketch(), 20_000, own);
    expect(receipt).toMatchObject({ stage: Stage.STORED, deadLetter: "" });
    const { event } = await own.search.getEvent({ name: receipt!.name });
    expect(event?.position).toEqual(receipt?.position);
  });

  test("reports STORED for a duplicate", async () => {
    const event = sketch();
    expect((await create(event))?.stage).toBe(Stage.STORED);
    expect((await create(event))?.stage).toBe(Stage.STORED);
  });

  test("reports DEAD_LETTERED for a different event with the same source, id and time", async () => {
    const event = sketch({}, "one");
    expect((await create(event))?.stage).toBe(Stage.STORED);
    // A receipt that waited for this deadline would outlast the test.
    const receipt = await create({ ...event, data: "two" }, 120_000);
    expect(receipt).toMatchObject({
      stage: Stage.DEAD_LETTERED,
      deadLetter: expect.stringMatching(`:${receipt!.position!.offset}$`) as string,
    });
    // The journey, looked up by the receipt's position, shows its outcome.
    const { name, position } = receipt!;
    const { stations } = await clients.search.getEventJourney({ name, position: position! });
    expect(stations.map(({ station }) => station)).toContainEqual(
      expect.objectContaining({
        case: "duplicate",
        value: expect.objectContaining({ differs: true }) as object,
      }),
    );
  });

  test("names the first event with an idempotency key, and so do the repeat's journey and wait", async () => {
    const key = { weiridempotencykey: "order-1-paid" };
    // An event that is not stored takes no key.
    expect((await create(sketch({ ...key, type: "rejected" })))?.stage).toBe(Stage.DEAD_LETTERED);
    const first = sketch({ ...key, id: "first", time: new Date(Date.now() - 60_000).toISOString() });
    const { name, position } = (await create(first))!;
    const rerun = (await create(sketch({ ...key, id: "first" })))!;
    const repeat = (await create(sketch({ ...key, id: "repeat", partitionkey: "elsewhere" })))!;
    expect([rerun, repeat]).toMatchObject([rerun, repeat].map(() => ({ name, stage: Stage.STORED })));

    const duplicates = [rerun, repeat].map((each) => `duplicate ${positionOf(each.position!)}`);
    for (const request of [{ name }, { name, position: repeat.position! }]) {
      const journey = await journeyOf(clients, request);
      expect(journey.lines.filter((line) => !line.startsWith("accepted"))).toEqual([
        `stored ${positionOf(position!)}`,
        ...duplicates,
      ]);
      expect(journey).toMatchObject({ otherTimes: [], unknown: [] });
    }
    const own = name.replace(/first$/, "repeat");
    const journey = await clients.search.getEventJourney({ name: own });
    expect(describeJourney(journey)).toContain(
      `duplicate; its idempotency key belongs to ${name} --time ${first.attributes["time"]!.slice(0, 19)}`,
    );
    expect(await clients.search.waitForEvent({ name: own })).toMatchObject({ stage: Stage.STORED });
  });

  test("names the dead letter if the event became one", async () => {
    const receipt = await create(sketch({ type: "rejected" }));
    expect(receipt?.stage).toBe(Stage.DEAD_LETTERED);
    const { deadLetters } = createWeirAdminClient({ baseUrl: weir.baseUrl, token });
    const { deadLetter } = await deadLetters.getDeadLetter({ name: receipt!.deadLetter });
    expect(deadLetter).toMatchObject({
      name: receipt!.deadLetter,
      reason: "UNPERSISTABLE",
      origin: { value: { position: receipt!.position } },
    });
  });

  test("reports the outcome of each event in a batch", async () => {
    const events = [sketch(), sketch({ type: "rejected" }), sketch({ id: "" }), sketch()].map(toMessage);
    const { results } = await clients.ingest.batchCreateEvents({ events, waitFor: Stage.STORED });
    const stages = results.map(({ outcome }) =>
      outcome.case === "receipt" ? outcome.value.stage : outcome.case,
    );
    expect(stages).toEqual([Stage.STORED, Stage.DEAD_LETTERED, "error", Stage.STORED]);
  });

  test("is woken by a notification and does not wait for the next poll", async () => {
    for (let count = 0; count < 20; count += 1) expect((await create())?.stage).toBe(Stage.STORED);
  }, 60_000);
});

/** Waits 5 s for an event to be stored. Only the server has the deadline, so the client cannot give up first. */
async function createBriefly(server: Weir, protocol?: Protocol): Promise<Receipt | undefined> {
  const deadline = protocol?.startsWith("gRPC") ? { "grpc-timeout": "5S" } : { "connect-timeout-ms": "5000" };
  const { ingest } = createClients(server.baseUrl, await server.token(), protocol, deadline);
  return (await ingest.createEvent({ event: toMessage(sketch()), waitFor: Stage.STORED })).receipt;
}

describe("without a worker", () => {
  let idle: Weir;
  beforeAll(async () => {
    // A call that fell back to the default deadline would outlast its test.
    idle = await startWeir({
      env: { WEIR_REQUEST_TIMEOUT: "2m", WEIR_PROGRESS_WAITS: String(PROTOCOLS.length) },
    });
  });
  afterAll(() => idle[Symbol.asyncDispose]());

  test("a receipt reports ACCEPTED at its deadline over every protocol", async () => {
    // A process's first event may take longer than the deadline.
    await createClients(idle.baseUrl, await idle.token()).ingest.createEvent({ event: toMessage(sketch()) });
    const receipts = await Promise.all(PROTOCOLS.map((protocol) => createBriefly(idle, protocol)));
    expect(receipts.map((receipt) => receipt?.stage)).toEqual(PROTOCOLS.map(() => Stage.ACCEPTED));
    // All events have one source, so they share a partition.
    expect(new Set(receipts.map((receipt) => receipt?.position?.offset))).toEqual(new Set([1n, 2n, 3n, 4n]));
  });

  test("a receipt ignores a checkpoint from an earlier incarnation of the topic", async () => {
    // As after the log lost its data: the group's checkpoints are far ahead of the new topic.
    await sql(
      idle,
      `insert into consumer.checkpoint (group_id, topic, partition, next_offset, high_water, owner, epoch)
     select '${idle.group}', '${idle.topic}', partition, 1000, 1000, 'a', 1 from generate_series(0, 2) as partition`,
    );
    onTestFinished(async () => void (await sql(idle, "delete from consumer.checkpoint")));
    expect((await createBriefly(idle))?.stage).toBe(Stage.ACCEPTED);
  }, 60_000);

  // Last, because it stops the server.
  test("a receipt reports ACCEPTED at once if too many events are being waited for", async () => {
    const own = createClients(idle.baseUrl, await idle.token());
    const waiting = PROTOCOLS.map(() => create(sketch(), 20_000, own));
    const metric = async (name: string): Promise<number> => {
      const page = await idle.metrics();
      return Number(
        page
          .split("\n")
          .find((line) => line.startsWith(`${name} `))
          ?.slice(name.length),
      );
    };
    await expect.poll(() => metric("weir_ingest_waiting")).toBe(waiting.length);
    expect((await create(sketch(), 20_000, own))?.stage).toBe(Stage.ACCEPTED);
    expect(await metric('weir_ingest_wait_duration_count{outcome="capacity"}')).toBe(1);
    // Pending waits end with the current stage when the server stops.
    void idle.server.stop();
    expect((await Promise.all(waiting)).map((receipt) => receipt?.stage)).toEqual(
      waiting.map(() => Stage.ACCEPTED),
    );
  }, 60_000);
});
