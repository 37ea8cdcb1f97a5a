import { expect } from "vitest";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { type WeirOptions } from "../weir.ts";

/** Starts a Weir, and follows one event from ingest through the log to a webhook, a search and the audit. */
export async function expectJourney(options: WeirOptions): Promise<void> {
  await using fixture = await startDeliveryFixture(options);
  await using receiver = await startReceiver();
  const hook = await fixture.webhook({ url: receiver.url });

  await hook.publish("1");

  await hook.until("1", "DELIVERED");
  expect(receiver.requests).toHaveLength(1);
  const { events } = await fixture.clients.search.searchEvents({ filter: `source = "${hook.source}"` });
  expect(events.map(({ position }) => position)).toMatchObject([{ topic: fixture.weir.topic, offset: 0n }]);
  const audit = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
  expect(audit.filter(({ logEnd }) => logEnd > 0n)).toMatchObject([
    { logEnd: 1n, stored: 1n, unaccounted: 0n },
  ]);
}
