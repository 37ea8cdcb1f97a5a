import { expect, test } from "vitest";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { startReceiver } from "../deliveries/receiver.ts";

test("without brokers, an event goes from ingest to a webhook, and is accounted for", async () => {
  // Empty counts as unset, so the delivery topics have their defaults.
  const env = {
    WEIR_TOPIC_DELIVERY_RESULTS: "",
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "",
    WEIR_TOPIC_DELIVERY_STATE: "",
  };
  await using fixture = await startDeliveryFixture({ eventLog: "postgres", env });
  await using receiver = await startReceiver();
  const hook = await fixture.webhook({ url: receiver.url });

  await hook.publish("1");

  await hook.until("1", "DELIVERED");
  expect(receiver.requests).toHaveLength(1);
  const { events } = await fixture.clients.search.searchEvents({ filter: `source = "${hook.source}"` });
  expect(events.map(({ position }) => position)).toMatchObject([{ topic: "postgres~events", offset: 0n }]);
  const audit = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
  expect(audit.filter(({ logEnd }) => logEnd > 0n)).toMatchObject([
    { logEnd: 1n, stored: 1n, unaccounted: 0n },
  ]);
});
