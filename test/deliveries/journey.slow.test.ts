/** @module-tag both-logs */
import { stripVTControlCharacters } from "node:util";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type WaitForEventRequest, type WaitForEventRequestSchema } from "#gen/weir/v1/search_pb.ts";

import { describeChain } from "../../cli/journey/chain.ts";
import { describeJourney } from "../../cli/journey/format.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { whileBlocked } from "../support/server/journey.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_PROGRESS_NAME_WAITS: "2" } });
  await sql(
    fixture.weir,
    `create function reject_event() returns trigger language plpgsql as $$ begin
       if new.type = 'rejected' then raise exception 'not this one' using errcode = '22023'; end if; return new; end $$;
     create trigger rejecting before insert on events.event for each row execute function reject_event()`,
  );
});
afterAll(() => fixture[Symbol.asyncDispose]());

const LONG = { timeoutMs: 25_000 };
const create = async (attributes: Record<string, string>, waitFor: Stage = Stage.ACCEPTED) =>
  (await fixture.clients.ingest.createEvent({ event: toMessage(sketch(attributes)), waitFor }, LONG))
    .receipt!;
const wait = (request: Exclude<MessageInitShape<typeof WaitForEventRequestSchema>, WaitForEventRequest>) =>
  fixture.clients.search.waitForEvent({ timeout: millis(20_000), ...request }, LONG);

describe("wait_for STAGE_FANNED_OUT", () => {
  it("responds once the deliveries exist", async () => {
    const queue = await fixture.pull();
    expect(await create({ source: queue.source, id: "1" }, Stage.FANNED_OUT)).toMatchObject({
      stage: Stage.FANNED_OUT,
    });
    expect((await queue.delivery("1")).state).toBe(DeliveryState.PENDING);
  });

  it("reports each event of a batch, whether or not a subscription matches it", async () => {
    const events = [sketch(), sketch({ type: "rejected" })].map(toMessage);
    const { results } = await fixture.clients.ingest.batchCreateEvents(
      { events, waitFor: Stage.FANNED_OUT },
      LONG,
    );
    expect(results.map(({ outcome }) => outcome.value)).toMatchObject([
      { stage: Stage.FANNED_OUT },
      { stage: Stage.DEAD_LETTERED },
    ]);
  });
});

describe("WaitForEvent", () => {
  it("waits for an event that is not stored yet, and names its deliveries", async () => {
    const queue = await fixture.pull();
    const name = formatEventName(queue.source, "1");
    const { waiting } = await whileBlocked(fixture.weir.databaseUrl, async () => {
      await create({ source: queue.source, id: "1" });
      const started = { waiting: wait({ name, stage: Stage.FANNED_OUT }) };
      expect(await wait({ name, timeout: millis(50) })).toMatchObject({
        stage: Stage.UNSPECIFIED,
        deliveries: [],
      });
      return started;
    });
    const response = await waiting;
    const { name: delivery, eventTime } = await queue.delivery("1");
    expect(response).toMatchObject({ stage: Stage.FANNED_OUT, deliveries: [delivery] });

    const now = { name, timeout: millis(0) };
    expect(await wait({ ...now, time: eventTime! })).toMatchObject({
      stage: Stage.STORED,
      deliveries: [delivery],
    });
    expect(await wait({ ...now, time: { seconds: 1n } })).toMatchObject({ stage: Stage.UNSPECIFIED });
  });

  it("reports a dead-lettered event", async () => {
    const { name, position } = await create({ type: "rejected" });
    const { stage, deadLetter } = await wait({ name });
    expect(stage).toBe(Stage.DEAD_LETTERED);
    expect(deadLetter).toMatch(new RegExp(`^deadLetters/.*:${position!.partition}:${position!.offset}$`));
  });

  it("responds before the call's deadline if the timeout is longer", async () => {
    const request = { name: formatEventName("/never", "1"), timeout: millis(60_000) };
    // Only the server has the deadline, so a slow machine cannot make the client give up first.
    const headers = { "connect-timeout-ms": "1500" };
    const { stage } = await fixture.clients.search.waitForEvent(request, { headers });
    expect(stage).toBe(Stage.UNSPECIFIED);
  });

  it("rejects a call that would wait beyond the limit, and serves the others", async () => {
    const calls = [1, 2, 3].map(() => wait({ name: formatEventName("/limit", "1") }));
    expect(await rejectionOf(Promise.all(calls))).toMatchObject({
      code: Code.Unavailable,
      reason: "SEARCH_CAPACITY",
    });
    await create({ source: "/limit", id: "1" });
    const served = (await Promise.allSettled(calls)).filter((each) => each.status === "fulfilled");
    expect(served.map(({ value }) => value.stage)).toEqual([Stage.STORED, Stage.STORED]);
  });

  it("lists every invalid field", async () => {
    const call = wait({ name: "order-1", stage: Stage.DEAD_LETTERED, timeout: millis(301_000) });
    const { code, violations } = await rejectionOf(call);
    expect(code).toBe(Code.InvalidArgument);
    expect(violations.map(({ field }) => field).toSorted()).toEqual(["name", "stage", "timeout"]);
  });
});

describe("the journey", () => {
  it("shows the fan-out and each attempt, with the endpoint's text only for subscriptions.read", async () => {
    const hostile = `down\u001b[2J\u009b\u202e${"x".repeat(1_000)}`;
    await using receiver = await startReceiver((_, response) =>
      receiver.requests.length === 1 ? void response.writeHead(503).end(hostile) : 200,
    );
    const hook = await fixture.webhook({ url: receiver.url }, { retry: { delays: [millis(10)] } });
    await hook.publish("1");
    const { name: delivery, event: name } = await hook.until("1", "DELIVERED");

    const journey = await fixture.clients.search.getEventJourney({ name });
    const attempts = [
      // A journey shows at most 256 bytes of a response.
      { httpStatus: 503, responsePreview: expect.stringMatching(/^down.{200,256}$/) },
      { httpStatus: 200 },
    ];
    expect(journey.stations.map(({ station }) => station)).toMatchObject([
      { case: "accepted" },
      { case: "stored" },
      { case: "fannedOut", value: { deliveryCount: 1 } },
      { case: "delivery", value: { name: delivery, state: DeliveryState.DELIVERED, attempts } },
    ]);

    const text = describeJourney(journey);
    expect(text).not.toMatch(/\[2J(?<!\ufffd\[2J)|[\u009b\u202e]/);
    expect(
      stripVTControlCharacters(text)
        .split("\n")
        .slice(2, -1)
        .map((line) => line.slice(26)),
    ).toEqual([
      "fanned out to 1 subscription",
      `${delivery}: delivered`,
      expect.stringMatching(/^ {2}attempt retryable, HTTP 503, \d+ ms: .*down\ufffd/),
      expect.stringMatching(/^ {2}attempt succeeded, HTTP 200, \d+ ms$/),
    ]);

    const env = {
      WEIR_URL: fixture.weir.baseUrl,
      WEIR_TOKEN: await fixture.weir.token({ scope: "events.read" }),
    };
    const { stdout } = await runWithEnv(env, ["where", name]);
    expect(
      stdout
        .trim()
        .split("\n")
        .slice(2)
        .map((line) => JSON.parse(line) as unknown),
    ).toMatchObject([
      { fannedOut: { deliveryCount: 1 } },
      {
        delivery: {
          name: delivery,
          state: "DELIVERED",
          attempts: [
            { outcome: "RETRYABLE", httpStatus: 503, responsePreview: "", error: "" },
            { outcome: "SUCCEEDED" },
          ],
        },
      },
    ]);
  });

  it("shows a delivery that was cancelled by deleting its subscription", async () => {
    const queue = await fixture.pull();
    await queue.publish("1");
    await fixture.clients.subscriptions.deleteSubscription({ name: queue.name });
    const { search } = createClients(
      fixture.weir.baseUrl,
      await fixture.weir.token({ scope: "events.read" }),
    );
    const { stations } = await search.getEventJourney({ name: formatEventName(queue.source, "1") });
    expect(stations.at(-1)!.station.value).toMatchObject({
      state: DeliveryState.CANCELLED,
      failureReason: "SUBSCRIPTION_DELETED",
    });
  });

  it("tells a removed delivery that failed from one that succeeded, also after a backfill", async () => {
    const { weir, clients } = fixture;
    const queue = await fixture.pull();
    const { name: subscription, source } = queue;
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
    const where = async () =>
      (await runWithEnv(env, ["where", source, "1", "--subscription", subscription])).stdout;
    async function lease() {
      const { deliveries } = await clients.deliveries.pullDeliveries({ subscription });
      return { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
    }
    // As the retention of any version does.
    const purge = () =>
      sql(
        weir,
        `with purged as (delete from delivery.delivery where source = $1 returning subscription, stored_at)
         update delivery.queue set purged_until = stored_at from purged where queue.subscription = purged.subscription`,
        [source],
      );

    await queue.publish("1");
    await clients.deliveries.rejectDeliveries(await lease());
    const { event: name, endTime } = await queue.until("1", "FAILED");
    await purge();
    const journey = await clients.search.getEventJourney({ name });
    expect(journey.stations.at(-1)!.time).toEqual(endTime);
    expect(stripVTControlCharacters(describeJourney(journey))).toContain(
      `${subscription}: failed (REJECTED)`,
    );
    const failed = await where();
    expect(failed).toContain(JSON.stringify({ subscription, state: "FAILED", failureReason: "REJECTED" }));
    expect(failed).toContain("last delivery failed (REJECTED)");

    await clients.deliveries.recoverDeliveries({
      subscription,
      since: { seconds: 1n },
      mode: RecoveryMode.MISSING,
      allowRepeats: true,
      dryRun: false,
    });
    await expect.poll(() => queue.deliveries(), { timeout: 30_000 }).toHaveLength(1);
    await clients.deliveries.ackDeliveries(await lease());
    expect(await where()).not.toContain("REJECTED");
    await purge();
    expect(await where()).toContain("It was delivered");

    await sql(weir, "update migration.applied set applied_at = now() where name ~ 'unsuccessful'");
    expect(await where()).toContain("probably had a delivery");
  });

  it("shows at most the latest 20 attempts, and says so", async () => {
    const queue = await fixture.pull();
    await queue.publish("1");
    const { name, event } = await queue.delivery("1");
    await sql(
      fixture.weir,
      `insert into delivery.attempt (delivery, time, duration_ms, probe, outcome, error)
       select $1, now() + n * interval '1 s', 1, false, 'RETRYABLE', n from generate_series(1, 25) as n`,
      [name.split("/").at(-1)],
    );
    const { stations, truncated } = await fixture.clients.search.getEventJourney({ name: event });
    // The latest 20 of 25 are numbers 6 to 25.
    const attempts = Array.from({ length: 20 }, (_, index) => ({ error: String(index + 6) }));
    expect([stations.at(-1)!.station.value, truncated]).toMatchObject([{ attempts }, true]);
  });
});

describe("the chain", () => {
  it("is drawn as a tree that says where it stopped, with the error only for subscriptions.read", async () => {
    const { weir, clients } = fixture;
    const mail = await fixture.pull();
    const { name: subscription, source } = mail;
    const receiver = source.slice(1);
    const afterOrder = { causationid: "1", weircausationsource: "/orders" };
    const afterInvoice = { causationid: "2", weircausationsource: source };
    const { name } = await create({ source: "/orders", id: "1", type: "order.placed" }, Stage.STORED);
    await mail.publish({ id: "2", type: "invoice.created", ...afterOrder });
    await create({ source: "/books", id: "3", type: "invoice.booked", ...afterInvoice }, Stage.STORED);
    await create({ source: "/depot", id: "4", type: "order.shipped", ...afterOrder }, Stage.STORED);
    const drawn = async () =>
      stripVTControlCharacters(describeChain(await clients.search.getEventChain({ name })));
    expect(await drawn()).toContain(`Waiting at invoice.created, to ${receiver}: pending`);

    const { deliveries } = await clients.deliveries.pullDeliveries({ subscription });
    const ackIds = deliveries.map(({ ackId }) => ackId);
    await clients.deliveries.rejectDeliveries({ subscription, ackIds, error: "SMTP\n550\u001b[2J" });
    const failed = await mail.until("2", "FAILED");
    expect(await drawn()).toBe(`
Chain:
order.placed events/%2Forders:1 (this event)
├─ invoice.created ${failed.event}
│  │ to ${receiver}: failed, SMTP 550\ufffd[2J
│  └─ invoice.booked events/%2Fbooks:3
└─ order.shipped events/%2Fdepot:4

Stopped at invoice.created, to ${receiver}: failed, SMTP 550\ufffd[2J
  A retry queues it again, with a new set of attempts.
  To retry it, run: weir deliveries retry ${failed.name}
`);

    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope: "events.read" }) };
    const { stdout } = await runWithEnv(env, ["where", name]);
    const stop = `Stopped at invoice.created, to ${receiver}: failed, REJECTED`;
    expect(stdout).not.toContain("SMTP");
    expect(JSON.parse(stdout.trim().split("\n").at(-1)!).chain).toMatchObject({
      stops: [stop],
      events: ["", name, failed.event, name].map((cause) => ({ cause })),
    });

    // As retention does.
    await sql(weir, "delete from delivery.delivery where source = $1", [source]);
    expect((await drawn()).trim().split("\n").at(-1)).toBe(stop);
  });

  it("lists 20 deliveries of an event, and leaves out delivered ones first", async () => {
    const { clients } = fixture;
    const { name: subscription, source } = await fixture.pull();
    for (let count = 0; count < 20; count += 1) await fixture.pull({}, { filter: `source = "${source}"` });
    const { name } = await create({ source }, Stage.STORED);
    const { deliveries } = await clients.deliveries.pullDeliveries({ subscription });
    await clients.deliveries.ackDeliveries({ subscription, ackIds: [deliveries[0]!.ackId] });
    expect(await clients.search.getEventChain({ name })).toMatchObject({
      events: [{ deliveries: Array.from({ length: 20 }, () => ({ state: DeliveryState.PENDING })) }],
      truncated: true,
      notes: [expect.stringContaining("more deliveries")],
    });
  });
});

const DAY_MS = 86_400_000;
const RETRY_TOMORROW = { retry: { delays: [millis(DAY_MS), millis(DAY_MS)] } };

/** Runs a command that must succeed, and returns all its output. */
async function weir(command: string): Promise<string> {
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  const result = await runWithEnv(env, command.split(" "));
  expect(result).toMatchObject({ code: 0 });
  return result.stdout + result.stderr;
}

const commandsIn = (text: string): string[] =>
  [...text.matchAll(/run: weir (.*)/g)].map((match) => match[1]!);

async function lease({ name: subscription }: TestSubscription, waitMs = 0) {
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries({
    subscription,
    wait: millis(waitMs),
  });
  return { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
}

/** Checks that `deliveries get` and `where` give this reason and the same commands, and returns the commands. */
async function adviceFor(queue: TestSubscription, eventId: string, reason: string): Promise<string[]> {
  const { search } = fixture.clients;
  const { name, event, scheduleTime } = await queue.delivery(eventId);
  const texts = [
    await weir(`deliveries get ${name}`),
    describeJourney(await search.getEventJourney({ name: event })),
    // A chain has not stopped at a scheduled delivery.
    ...(scheduleTime ? [] : [describeChain(await search.getEventChain({ name: event }))]),
  ];
  const commands = commandsIn(texts[0]!);
  for (const text of texts) {
    expect(text).toContain(reason);
    expect(commandsIn(text)).toEqual(commands);
  }
  return commands;
}

describe("the advice on a delivery", () => {
  it("says what it waits for, and offers a retry only where that helps", async () => {
    const { deliveries } = fixture.clients;
    const queue = await fixture.pull({}, { ordered: true, ...RETRY_TOMORROW });
    await queue.publish({ id: "1", subject: "key" }, { id: "2", subject: "key" });
    const behind = `waits for ${(await queue.delivery("1")).name},`;
    expect(await adviceFor(queue, "1", "waits for a consumer")).toEqual([]);
    expect(await adviceFor(queue, "2", behind)).toEqual([]);
    expect(await weir(`where ${queue.source} 2 --json`)).toContain(behind);

    await deliveries.nackDeliveries(await lease(queue));
    const [retry] = await adviceFor(queue, "1", "An attempt failed");
    await weir(retry!);
    const leased = await lease(queue);
    expect(await adviceFor(queue, "1", "A consumer has pulled it")).toEqual([]);

    await deliveries.releaseDeliveries({ ...leased, dueTime: millis(Date.now() + DAY_MS) });
    expect(await adviceFor(queue, "1", "ahead of its scheduled time")).toEqual([retry]);
    await weir(`subscriptions pause ${queue.name}`);
    for (const reason of [behind, "is paused"]) expect(await adviceFor(queue, "2", reason)).toEqual([]);
  });

  it("brings back one cancelled reminder for its time, and says that a retry is early", async () => {
    const queue = await fixture.pull({}, { delay: millis(DAY_MS) });
    await queue.publish("1", "2", "3");
    const { scheduleTime } = await queue.delivery("2");
    for (const { name } of await queue.deliveries())
      await fixture.clients.deliveries.cancelDelivery({ name });
    const [undo] = await adviceFor(queue, "2", "ahead of its scheduled time");
    expect(await weir(undo!)).toMatch(/^To retry +1$/m);
    await weir(`${undo} --yes`);
    expect(await queue.until("2", "PENDING")).toMatchObject({ scheduleTime });
  });

  it("offers no retry after an erasure, or once the subscription is deleted", async () => {
    const { deliveries, erasures } = fixture.clients;
    const queue = await fixture.pull();
    await queue.publish("failed", "cancelled", "kept");
    await deliveries.cancelDelivery({ name: (await queue.delivery("cancelled")).name });
    await deliveries.rejectDeliveries(await lease(queue));
    await erasures.startErasure({
      filter: `source = "${queue.source}" id != "kept"`,
      dryRun: false,
      cancelDeliveries: true,
    });
    for (const id of ["failed", "cancelled"])
      await expect.poll(() => adviceFor(queue, id, "was erased"), { timeout: 20_000 }).toEqual([]);

    const { name } = await queue.delivery("kept");
    await weir(`subscriptions delete ${queue.name} --yes`);
    const text = await weir(`deliveries get ${name}`);
    expect(text).toContain("subscription was deleted");
    expect(commandsIn(text)).toEqual([]);
  });
});

describe("retry-now", () => {
  it("is what recover advises, and hands a waiting pull the retries but no postponed delivery", async () => {
    const { deliveries } = fixture.clients;
    const queue = await fixture.pull({}, RETRY_TOMORROW);
    const recover = `deliveries recover ${queue.name} --failed-since now-1h`;
    await queue.publish("postponed");
    await deliveries.nackDeliveries(await lease(queue));
    await deliveries.retryDelivery({ name: (await queue.delivery("postponed")).name });
    await deliveries.releaseDeliveries({ ...(await lease(queue)), dueTime: millis(Date.now() + DAY_MS) });
    expect(await weir(recover)).not.toContain("retry-now");

    await queue.publish("1", "2", "3", "4");
    await deliveries.nackDeliveries(await lease(queue));
    const waiting = lease(queue, 20_000);
    const [advice] = commandsIn(await weir(recover));
    expect(await weir(`${recover} --yes`)).toContain(advice);
    expect(await weir(advice!)).toBe("Retries brought forward: 4.\n");
    expect((await waiting).ackIds).toHaveLength(4);
    expect(await weir(advice!)).toMatch(/^No retry had to be brought forward\./);
  });

  it("sends a webhook's retry, but does not resume a paused subscription", async () => {
    await using receiver = await startReceiver(() => 500);
    const hook = await fixture.webhook({ url: receiver.url }, RETRY_TOMORROW);
    await hook.publish("1");
    await hook.until("1", "RETRYING");
    await weir(`subscriptions retry-now ${hook.name}`);
    await expect.poll(() => hook.delivery("1")).toMatchObject({ attemptCount: 2 });

    await weir(`subscriptions pause ${hook.name}`);
    expect(await weir(`subscriptions retry-now ${hook.name}`)).toMatch(
      /brought forward: 1\. .* paused, so nothing is sent/,
    );
    expect(await weir(`subscriptions get ${hook.name}`)).toMatch(/^State +paused/m);
  });

  it.each([
    ["circuit is open", 500, {}],
    ["is disabled", 410, {}],
    ["asked Weir to wait", 429, { "retry-after": "3600" }],
  ])("says why nothing is sent: %s", async (reason, status, headers) => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(status, headers).end(),
    );
    const hook = await fixture.webhook({ url: receiver.url }, RETRY_TOMORROW);
    await hook.publish("1", "2", "3", "4", "5");
    await expect
      .poll(() => weir(`subscriptions get ${hook.name}`))
      .toMatch(/^State .*(circuit open|disabled|throttled)/m);
    const printed = await weir(`subscriptions retry-now ${hook.name}`);
    expect(printed).toContain(reason);
    expect(commandsIn(printed)).toEqual(status === 410 ? [] : [`subscriptions resume ${hook.name}`]);
    await weir(`subscriptions delete ${hook.name} --yes`);
  });
});
