import { expect } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { millis, startDeliveryFixture } from "../../support/deliveries/fixture.ts";

/** What {@link runRoundTrip} returns if everything works. */
export const EXPECTED_ROUND_TRIP = {
  found: {
    '"IŞIK İZMİR"': ["turkish"],
    '"οδοσ 7"': ["greek"],
    '"c:\\\\temp"': ["path"],
    'subject < "a"': ["turkish"],
    "data.amount > 1.5": ["greek"],
  },
  pulled: ["greek", "path", "turkish"],
} as const;

/** Runs a server and a worker on a migrated database, then publishes, searches and pulls three events. */
export async function runRoundTrip(databaseUrl: string): Promise<unknown> {
  await using fixture = await startDeliveryFixture({ databaseUrl });
  const { search, deliveries } = fixture.clients;
  const queue = await fixture.pull();
  const datacontenttype = "application/json";
  await queue.publish(
    { id: "turkish", subject: "Işik İzmİr" },
    { id: "greek", subject: "b", datacontenttype, data: '{"street":"ΟΔΟΣ 7","amount":1.75}' },
    { id: "path", subject: "c", datacontenttype, data: '{"path":"C:\\\\Temp","amount":1}' },
  );

  const found: Record<string, string[]> = {};
  for (const filter of Object.keys(EXPECTED_ROUND_TRIP.found)) {
    const { events } = await search.searchEvents({ filter });
    found[filter] = events.map(({ cloudEvent }) => cloudEvent!.id);
  }

  const subscription = queue.name;
  const pulled = (await deliveries.pullDeliveries({ subscription, wait: millis(10_000) })).deliveries;
  await deliveries.ackDeliveries({ subscription, ackIds: pulled.map(({ ackId }) => ackId) });
  expect((await queue.delivery("greek")).state).toBe(DeliveryState.DELIVERED);
  return { found, pulled: pulled.map(({ event }) => event!.cloudEvent!.id).toSorted() };
}
