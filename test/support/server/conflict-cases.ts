import { expect } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { type Receipt, Stage } from "#gen/weir/v1/event_pb.ts";

import { type DeliveryFixture } from "../deliveries/fixture.ts";
import { erase, rewind, textOf } from "../erasures/fixture.ts";
import { createTenantClients } from "../tenants.ts";
import { type Clients } from "./clients.ts";
import { sketch, toMessage } from "./events.ts";

// What holds for conflicts in either event store.

type Attributes = Readonly<Record<string, string | undefined>>;

const TIME = new Date().toISOString();

/** Sends events in one call, by default with one id and time, and returns their receipts once each has an outcome. */
export async function send(
  clients: Clients,
  source: string,
  ...events: readonly Attributes[]
): Promise<Receipt[]> {
  const { results } = await clients.ingest.batchCreateEvents({
    events: events.map(({ data, ...more }) =>
      toMessage(sketch({ source, id: "inv-7", time: TIME, ...more }, data)),
    ),
    waitFor: Stage.STORED,
  });
  return results.map(({ outcome }) => outcome.value as Receipt);
}

async function listed({ deadLetters }: Clients, source: string): Promise<string[]> {
  const response = await deadLetters.listDeadLetters({ filter: `source = "${source}"` });
  return response.deadLetters.map(({ name }) => name).toSorted();
}

/** One id and time for two tenants: the second event is a dead letter, whose replay reaches its tenant once. */
export async function expectConflictReplayed({ weir, clients }: DeliveryFixture): Promise<void> {
  const [source, type] = ["/two-tenants", "invoice.sent"];
  await clients.eventTypes.updateEventType({ eventType: { name: `eventTypes/${type}`, public: true } });
  const b = await createTenantClients(weir, "b");
  const created = await b.subscriptions.createSubscription({
    subscriptionId: "invoices",
    subscription: { destination: { case: "pull", value: {} } },
  });
  const ofB = { type, tenant: "b", data: "for b" };
  const retry = { ...ofB, traceparent: `00-${"ab".repeat(16)}-${"cd".repeat(8)}-01` };
  const [first, ...conflicts] = await send(clients, source, { type, tenant: "a" }, ofB, retry);
  expect([first, ...conflicts].map((each) => each!.stage)).toEqual([
    Stage.STORED,
    Stage.DEAD_LETTERED,
    Stage.DEAD_LETTERED,
  ]);
  const names = conflicts.map(({ deadLetter }) => deadLetter);
  expect((await clients.deadLetters.getDeadLetter({ name: names[0]! })).deadLetter).toMatchObject({
    reason: "CONFLICT",
    id: "inv-7",
    principal: "alice",
    detail: expect.stringContaining(
      `the same source, id and time is already stored: ${first!.name}.`,
    ) as string,
  });

  const filter = `source = "${source}"`;
  const warnings = [expect.stringContaining("with the reason CONFLICT")];
  expect(await clients.deadLetters.replayDeadLetters({ filter })).toMatchObject({ plan: [], warnings });
  expect(await clients.deadLetters.startRedrive({ filter })).toMatchObject({
    redrive: { counts: { replayed: 0n } },
    warnings,
  });
  for (const request of [{ filter: "source = /other" }, { filter, reason: "CONFLICT" }, { names }])
    expect((await clients.deadLetters.replayDeadLetters(request)).warnings).toEqual([]);
  await clients.deadLetters.replayDeadLetters({ names: [names[0]!], dryRun: false });
  await clients.deadLetters.startRedrive({ filter, reason: "CONFLICT", dryRun: false });
  const stationsOf = async (name: string) => {
    const { stations, unknown, inFlight } = await clients.search.getEventJourney({ name });
    return [
      ...stations.map(({ station }) => String(station.case)),
      ...unknown,
      ...inFlight.map(() => "inFlight"),
    ].toSorted();
  };
  const search = async () => (await b.search.searchEvents({ filter })).events;
  await expect.poll(search, { timeout: 20_000 }).toHaveLength(1);
  const { event } = await clients.search.getEvent({ name: (await search())[0]!.name });
  await expect.poll(() => stationsOf(event!.name), { timeout: 20_000 }).toContain("duplicate");
  expect(event).toMatchObject({
    principal: "alice",
    cloudEvent: { id: expect.stringMatching(/^inv-7-conflict-/) as string },
  });
  expect(textOf(event)).toContain("for b");
  const { deliveries } = await b.deliveries.listDeliveries({ parent: created.subscription!.name });
  expect(deliveries).toMatchObject([{ event: event!.name }]);
  expect((await stationsOf(first!.name)).join(" ")).toBe(
    "accepted accepted accepted deadLettered deadLettered duplicate duplicate replayed replayed stored",
  );
}

/** An erasure takes a tenant's conflicts with the first event, and any other only if it matches itself. */
export async function expectConflictsErased({ clients }: DeliveryFixture): Promise<void> {
  const source = "/erased-conflicts";
  const [ofB, ofC] = [
    { tenant: "b", note: "ben" },
    { tenant: "c", note: "cat" },
  ];
  const receipts = await send(clients, source, { tenant: "a", note: "ann" }, { tenant: "a" }, ofB, ofC);
  const [, ofSameTenant, , kept] = receipts.map(({ deadLetter }) => deadLetter);
  const first = async () =>
    (await clients.search.getEvent({ name: formatEventName(source, "inv-7") })).event!;

  expect((await erase(clients, "ext.note = ben")).counts).toMatchObject({ events: 0n, deadLetters: 1n });
  expect(await listed(clients, source)).toEqual([ofSameTenant!, kept!].toSorted());
  expect((await first()).eraseTime).toBeUndefined();

  await clients.ingest.createEvent({ event: toMessage(sketch({ source, id: "inv-7", time: TIME, ...ofB })) });
  expect((await erase(clients, "ext.note = ann")).counts).toMatchObject({ events: 1n, deadLetters: 1n });
  await rewind(clients);
  expect(await listed(clients, source)).toEqual([kept]);

  const [again, ofD] = await send(
    clients,
    source,
    { tenant: "a", note: "ann" },
    { tenant: "d", note: "dan" },
  );
  expect([again!.stage, ofD!.stage]).toEqual([Stage.STORED, Stage.DEAD_LETTERED]);
  expect(textOf(await clients.deadLetters.getDeadLetter({ name: ofD!.deadLetter }))).toContain("dan");
}

/** The replay of a conflict keeps its idempotency key, unless an event with other content has it. */
export async function expectKeysKept({ clients }: DeliveryFixture): Promise<void> {
  const source = "/kept-keys";
  const filter = `source = "${source}"`;
  const of = (tenant: string, more: Attributes = {}) => ({
    tenant,
    weiridempotencykey: `key-${tenant}`,
    data: tenant,
    ...more,
  });
  const [, ...conflicts] = await send(clients, source, of("a"), of("b"), of("c"), of("d"));
  await send(clients, source, of("b", { id: "b-again" }), of("d", { id: "d-other", data: "other" }));
  const { redrive } = await clients.deadLetters.startRedrive({ filter, reason: "CONFLICT", dryRun: false });
  const get = async () => (await clients.deadLetters.getRedrive({ name: redrive!.name })).redrive;
  await expect.poll(get, { timeout: 20_000 }).toMatchObject({ counts: { replayed: 3n } });
  const names = conflicts.map(({ deadLetter }) => deadLetter);
  expect((await clients.deadLetters.replayDeadLetters({ names, dryRun: false })).published).toBe(3);
  // This follows the replays in their partition.
  const [late] = await send(clients, source, of("c", { id: "c-again" }));

  expect(late!.name).toContain("inv-7-conflict-");
  const counts = () =>
    Promise.all(
      ["b", "c", "d"].map(
        async (tenant) =>
          (await clients.search.searchEvents({ filter: `${filter} AND ext.tenant = ${tenant}` })).events
            .length,
      ),
    );
  await expect.poll(counts, { timeout: 20_000 }).toEqual([1, 1, 2]);
  expect((await listed(clients, source)).filter((name) => !names.includes(name))).toEqual([]);
}
