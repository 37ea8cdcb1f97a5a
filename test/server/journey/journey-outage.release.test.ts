/** @module-tag kafka */
import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { CLOSED_ADDRESS } from "../../support/closed-address.ts";
import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { journeyOf, positionOf } from "../../support/server/journey.ts";
import { publish, sql, usePoisonedBroker } from "../../support/server/poison.ts";
import { startWeir } from "../../support/weir.ts";

const soon = { timeout: 30_000, interval: 50 };
const { suite, broker } = usePoisonedBroker();

async function send(id: string): Promise<{ topic: string; partition: number; offset: bigint }> {
  const event = toMessage(sketch({ source: "/outage", id }));
  const { receipt } = await suite.clients.ingest.createEvent({ event });
  const { topic, partition, offset } = receipt!.position!;
  return { topic, partition, offset };
}

test("while Kafka is unavailable, a journey has what PostgreSQL knows and lists what is unknown", async () => {
  const stored = await send("stored");
  const name = "events/%2Foutage:stored";
  const linesOf = async (): Promise<readonly string[]> =>
    journeyOf(suite.clients, { name }).then(
      ({ lines }) => lines,
      () => [],
    );
  await expect.poll(linesOf, soon).toHaveLength(2);
  const partition = (stored.partition + 1) % 3;
  const [bad] = await publish(suite.weir, [{ partition, value: Buffer.from("no event") }]);
  await suite.untilListed(1);
  const next = { ...stored, offset: stored.offset + 1n };
  // Insert a duplicate. Only Kafka knows when it was accepted.
  await sql(
    suite.weir,
    `insert into events.duplicate (topic, partition, "offset", source, id, occurred_at, differs)
     select topic, partition, "offset" + 1, source, id, occurred_at, false from events.event where id = 'stored'`,
  );
  const beyond = { ...stored, offset: stored.offset + 1_000n };
  for (const outage of [() => void (broker().proxy.mode = "stall"), () => broker().kill()]) {
    await outage();
    expect((await journeyOf(suite.clients, { name, position: stored })).unknown).toEqual([]);
    const repeated = await journeyOf(suite.clients, { name, position: next });
    expect(repeated.lines).toEqual([
      `accepted ${positionOf(stored)} from alice`,
      `stored ${positionOf(stored)}`,
      `duplicate ${positionOf(next)}`,
    ]);
    expect(repeated.unknown).toEqual([
      expect.stringMatching(/^Could not check whether the record at .*: the event log /) as string,
    ]);
    const poison = { topic: suite.weir.topic, partition, offset: bad! };
    expect((await journeyOf(suite.clients, { name: "events/a:b", position: poison })).lines).toEqual([
      `accepted ${positionOf(poison)} from `,
      `dead-lettered ${positionOf(poison)} attempt 0`,
    ]);
    const unseen = { name: "events/%2Foutage:none" };
    const rejection = await rejectionOf(suite.clients.search.getEventJourney(unseen));
    expect(rejection).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
    expect(rejection.metadata["in_flight"]).toBeUndefined();
    expect(rejection.message).toContain(
      "It is unknown how many events are not stored yet: the event log did not return",
    );
    // Only Kafka could know about this position, so the call fails instead of guessing.
    const only = await rejectionOf(suite.clients.search.getEventJourney({ ...unseen, position: beyond }));
    expect(only).toMatchObject({ code: Code.Unavailable, reason: "KAFKA_UNAVAILABLE" });
    expect(only.retryAfterMs).toBeGreaterThan(0);
  }
}, 120_000);

test("while PostgreSQL is unavailable, a journey fails like any other read", async () => {
  await using weir = await startWeir({
    databaseUrl: `postgres://nobody@${CLOSED_ADDRESS}/none`,
    until: "listening",
  });
  const { search } = createClients(weir.baseUrl, await weir.token());
  const rejection = await rejectionOf(search.getEventJourney({ name: "events/a:b" }));
  expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
}, 60_000);
