import { afterAll, beforeAll, expect, test } from "vitest";

import { runInProcess } from "../../cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../deliveries/fixture.ts";
import { erase, rewind } from "../../erasures/fixture.ts";
import { expectConflictReplayed, expectConflictsErased, send } from "./conflict-cases.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TIME_REQUIRED: "false" } });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const run = async (...args: readonly string[]) =>
  runInProcess([...args, "--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()]);

test("of two tenants' events with one id and time, the second is a dead letter whose replay reaches its tenant once", () =>
  expectConflictReplayed(fixture));

test("an erasure clears the conflicts of an event's tenant, and another's only if it matches itself", () =>
  expectConflictsErased(fixture));

test("a conflict without a time is in the first event's journey, and is erased with it", async () => {
  const { clients } = fixture;
  const [first] = await send(clients, "/alerts", { time: undefined, state: "firing" });
  await send(clients, "/alerts", { time: undefined, state: "resolved" });
  const { stations, otherTimes } = await clients.search.getEventJourney({ name: first!.name });
  expect([stations.map(({ station }) => station.case).join(" "), otherTimes]).toEqual([
    "accepted stored accepted deadLettered duplicate",
    [],
  ]);
  expect((await run("erase", "ext.state = firing")).stdout).toMatch(/^conflicts +erased with their events/m);
  expect((await erase(clients, "ext.state = firing")).counts).toMatchObject({ deadLetters: 1n });
});

test("an idempotency key has one delivery even after a rewind, and its conflicts are replayed or erased with its event", async () => {
  const { clients } = fixture;
  const filter = 'source = "/keyed"';
  const { subscription } = await clients.subscriptions.createSubscription({
    subscriptionId: "keyed",
    subscription: { filter, destination: { case: "pull", value: {} } },
  });
  const deliveries = async () =>
    (await clients.deliveries.listDeliveries({ parent: subscription!.name })).deliveries;
  const keyed = (id: string, state: string) => ({ id, state, data: state, weiridempotencykey: "k" });
  const [first, repeat, replayed] = await send(
    clients,
    "/keyed",
    keyed("a", "paid"),
    keyed("b", "paid"),
    keyed("c", "void"),
    keyed("d", "lost"),
  );
  expect(repeat!.name).toBe(first!.name);
  await rewind(clients);
  const [delivery, ...more] = await deliveries();
  expect([delivery!.event, more]).toEqual([first!.name, []]);
  const waited = await clients.search.waitForEvent({ name: first!.name.replace(/a$/, "b") });
  expect(waited.deliveries).toEqual([delivery!.name]);
  const { stations } = await clients.search.getEventJourney({ name: first!.name });
  expect(stations.filter(({ station }) => station.case === "deadLettered")).toHaveLength(2);

  await clients.deadLetters.replayDeadLetters({ names: [replayed!.deadLetter], dryRun: false });
  await expect.poll(deliveries, { timeout: 20_000 }).toHaveLength(2);
  const newId = (await deliveries()).find(({ event }) => event !== first!.name)!.event.split(":")[1]!;
  const { deadLetter } = await clients.deadLetters.getDeadLetter({ name: replayed!.deadLetter });
  expect(deadLetter!.detail).toBe(
    `A different event with the same idempotency key is already stored: ${first!.name}. A replay stores this one with the id "${newId}".`,
  );
  const later = await clients.subscriptions.createSubscription({
    subscriptionId: "later",
    subscription: { filter, destination: { case: "pull", value: {} } },
  });
  const question = { subscription: later.subscription!.name, event: first!.name };
  expect((await clients.deliveries.explainDelivery(question)).message).toContain(
    "a replay of its dead letter",
  );
  expect((await erase(clients, "ext.state = paid")).counts).toMatchObject({ events: 1n, deadLetters: 2n });
});

test("a redrive without the reason sends no conflict, and the CLI says so", async () => {
  const { clients } = fixture;
  await send(clients, "/left-out", { data: "1" }, { data: "2" });
  const filter = 'source = "/left-out"';
  const { redrive } = await clients.deadLetters.startRedrive({ filter, dryRun: false });
  const get = async () => (await clients.deadLetters.getRedrive({ name: redrive!.name })).redrive;
  await expect.poll(get, { timeout: 20_000 }).toMatchObject({ endTime: {}, counts: { replayed: 0n } });

  const warns = async (...args: readonly string[]) =>
    (await run("dead-letters", ...args)).stderr.includes("use --reason CONFLICT");
  expect(await warns("replay", "--all")).toBe(true);
  expect(await warns("redrive", "--filter", filter)).toBe(true);
  expect(await warns("redrive", "--filter", "source = /other")).toBe(false);
  expect(await warns("redrive", "--reason", "CONFLICT")).toBe(false);
});
