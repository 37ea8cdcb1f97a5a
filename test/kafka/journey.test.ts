/** @module-tag kafka */
import { test } from "vitest";

import { expectJourney } from "../support/event-log/journey.ts";

test("an event goes from ingest through Kafka to a webhook, and is accounted for", async () => {
  await expectJourney({ eventLog: "kafka" });
});
