import { expect } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type DeliveryFixture, millis } from "../../support/deliveries/fixture.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { queryOnce } from "../../support/postgres/owned-database.ts";

/**
 * Uses every pool at once, including the calls that hold a connection while they wait for the log. Rejects if a call fails
 * or an event does not arrive. The database must have an outbox that is relayed.
 */
export async function runMixedLoad(
  fixture: DeliveryFixture,
  superuserUrl: string,
  rounds: number,
): Promise<void> {
  const { clients } = fixture;
  await using receiver = await startReceiver();
  const hook = await fixture.webhook({ url: receiver.url });
  const filter = `source = "${hook.source}"`;
  const { name: subscription } = await fixture.pull({}, { filter });
  const [producers, total] = [4, rounds * (4 * 5 + 5)];
  const inParallel = (count: number, work: (id: string) => Promise<unknown>) =>
    Array.from({ length: count }, async (_, lane) => {
      for (let round = 0; round < rounds; round++) await work(`${lane}-${round}`);
    });
  const pulled = new Set<string>();
  async function pull(): Promise<void> {
    while (pulled.size < total) {
      const { deliveries } = await clients.deliveries.pullDeliveries({ subscription, wait: millis(200) });
      if (deliveries.length === 0) continue;
      await clients.deliveries.ackDeliveries({ subscription, ackIds: deliveries.map(({ ackId }) => ackId) });
      for (const { event } of deliveries) pulled.add(event!.cloudEvent!.id);
    }
  }
  async function tail(): Promise<void> {
    let count = 0;
    for await (const { message } of clients.tail.tailEvents({
      filter,
      start: { case: "last", value: total },
    }))
      if (message.case === "batch" && (count += message.value.events.length) === total) return;
  }
  const record = `select weir.record_event('com.example.test', '${hook.source}') from generate_series(1, 5)`;
  await Promise.all([
    ...inParallel(producers, (id) => hook.publish(...[1, 2, 3, 4, 5].map((each) => `${id}-${each}`))),
    ...inParallel(1, () => queryOnce(superuserUrl, record)),
    ...inParallel(6, () => clients.search.searchEvents({ filter })),
    ...inParallel(2, () => Array.fromAsync(clients.search.exportEvents({ filter }))),
    ...inParallel(2, () => hook.deliveries()),
    ...inParallel(3, (id) => replay(fixture, `${hook.source}/${id}`)),
    redrive(fixture, `${hook.source}/redriven`),
    ...[pull, pull, pull, tail, tail].map((work) => work()),
  ]);
  await expect.poll(() => new Set(receiver.eventIds()).size).toBe(total);
}

/** Stores an event and its conflict, and returns the filter of that dead letter. */
async function storeConflict({ clients }: DeliveryFixture, source: string): Promise<string> {
  const time = new Date().toISOString();
  const events = [1, 2].map((n) => toMessage(sketch({ source, id: "a", time, subject: `version-${n}` })));
  await clients.ingest.batchCreateEvents({ events, waitFor: Stage.STORED }, { timeoutMs: 25_000 });
  return `source = "${source}"`;
}

async function replay(fixture: DeliveryFixture, source: string): Promise<void> {
  const request = { filter: await storeConflict(fixture, source), reason: "CONFLICT", dryRun: false };
  expect(await fixture.clients.deadLetters.replayDeadLetters(request)).toMatchObject({ published: 1 });
}

async function redrive(fixture: DeliveryFixture, source: string): Promise<void> {
  const { deadLetters } = fixture.clients;
  const request = { filter: await storeConflict(fixture, source), reason: "CONFLICT", dryRun: false };
  const { name } = (await deadLetters.startRedrive(request)).redrive!;
  await expect
    .poll(async () => (await deadLetters.getRedrive({ name })).redrive, { timeout: 25_000 })
    .toMatchObject({ endTime: {}, counts: { replayed: 1n } });
}
