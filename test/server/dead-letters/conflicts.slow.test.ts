/** @module-tag both-logs */
import { createHmac, hash } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { runInProcess } from "../../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { erase, rewind } from "../../support/erasures/fixture.ts";
import {
  createSource,
  PATIENT,
  SECRET,
  statusOf,
  storedEvent,
  WITH_KEY,
} from "../../support/server/inbound.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import {
  expectConflictReplayed,
  expectConflictsErased,
  expectKeysKept,
  send,
} from "../../support/server/conflict-cases.ts";

const PUBLIC_URL = "https://weir.example";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    serve: true,
    env: { ...WITH_KEY, WEIR_PUBLIC_URL: PUBLIC_URL, WEIR_TIME_REQUIRED: "false" },
  });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const run = async (...args: readonly string[]) =>
  runInProcess([...args, "--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()]);

test("of two tenants' events with one id and time, the second is a dead letter whose replay reaches its tenant once", () =>
  expectConflictReplayed(fixture));

test("a replayed conflict keeps its idempotency key, unless an event with other content has it", () =>
  expectKeysKept(fixture));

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
    (await run("dead-letters", ...args)).stderr.includes("--reason CONFLICT");
  expect(await warns("replay", "--all")).toBe(true);
  expect(await warns("redrive", "--filter", filter)).toBe(true);
  expect(await warns("redrive", "--filter", "source = /other")).toBe(false);
  expect(await warns("redrive", "--reason", "CONFLICT")).toBe(false);
});

const lettersOf = async (filter: string) =>
  (await fixture.clients.deadLetters.listDeadLetters({ filter })).deadLetters;
const healthOf = async (id: string) =>
  (await fixture.clients.sources.getSource({ name: `sources/${id}` })).source!.health;

test("requests that differ only in a kept query parameter are conflicts, which are replayed and erased separately", async () => {
  const { clients, weir } = fixture;
  const filter = 'source = "/sources/shops"';
  await createSource(clients, "shops", {
    scheme: { provider: Provider.TOKEN, header: "X-Token" },
    locations: { id: "body:id" },
    keptQueryParameters: ["shop"],
  });
  const request = { headers: { "x-token": SECRET, "content-type": "application/json" }, body: '{"id":1001}' };
  const post = async (...shops: readonly string[]) => {
    for (const shop of shops)
      expect(await statusOf({ url: `${weir.baseUrl}/v1/inbound/shops?shop=${shop}` }, request)).toBe(200);
  };
  await post("a", "a&attempt=2", "b", "erased");
  await expect.poll(() => lettersOf(filter), { timeout: 20_000 }).toHaveLength(2);
  expect((await erase(clients, 'ext.providerquery = "shop=erased"')).counts).toMatchObject({
    deadLetters: 1n,
  });
  await post("erased", "c");
  await expect
    .poll(() => healthOf("shops"), PATIENT)
    .toMatchObject({ duplicateCount: 1n, conflictCount: 4n });

  const ids = (await lettersOf(filter)).map(({ detail }) => /1001-conflict-\w+/.exec(detail)![0]);
  await clients.deadLetters.replayDeadLetters({ filter, reason: "CONFLICT", dryRun: false });
  const replays = await Promise.all(ids.map((id) => storedEvent(clients, "shops", id)));
  expect(replays.map(({ attributes }) => String(attributes["providerquery"])).toSorted()).toEqual([
    "shop=b",
    "shop=c",
  ]);
});

test("a signed query is part of the ids of a new source, and a conflict on an older one", async () => {
  const { clients, weir } = fixture;
  const create = (id: string) => createSource(clients, id, { scheme: { provider: Provider.HUBSPOT } });
  await create("old");
  await queryOnce(weir.databaseUrl, "update admin.source set id_covers_query = default where id = 'old'");
  await create("new");
  await clients.sources.updateSource({
    source: { name: "sources/old", description: "An update keeps its ids" },
  });
  const body = '{"email":"a@example.com"}';
  for (const id of ["old", "new"]) {
    for (const query of ["?action=subscribe", "?action=unsubscribe", "?action=subscribe", ""]) {
      const [path, time] = [`/v1/inbound/${id}${query}`, String(Date.now())];
      const signature = createHmac("sha256", SECRET)
        .update(`POST${PUBLIC_URL}${path}${body}${time}`)
        .digest("base64");
      const headers = { "x-hubspot-signature-v3": signature, "x-hubspot-request-timestamp": time };
      expect(await statusOf({ url: weir.baseUrl + path }, { headers, body })).toBe(200);
    }
  }
  const queryOf = async (source: string, hashed: string) =>
    (await storedEvent(clients, source, `sha256:${hash("sha256", hashed)}`)).attributes["providerquery"];
  expect([await queryOf("old", body), await queryOf("new", body)]).toEqual(["action=subscribe", undefined]);
  for (const action of ["subscribe", "unsubscribe"])
    expect(await queryOf("new", `${hash("sha256", body)}[["action","${action}"]]`)).toBe(`action=${action}`);
  await expect.poll(() => healthOf("old"), PATIENT).toMatchObject({ duplicateCount: 1n, conflictCount: 2n });
  await expect.poll(() => healthOf("new"), PATIENT).toMatchObject({ duplicateCount: 1n, conflictCount: 0n });
});
