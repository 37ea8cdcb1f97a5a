import { test } from "vitest";

import { expectJourney } from "../support/event-log/journey.ts";

test("without brokers, an event goes from ingest to a webhook, and is accounted for", async () => {
  // Empty counts as unset, so the delivery topics have their defaults.
  const env = {
    WEIR_TOPIC_DELIVERY_RESULTS: "",
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "",
    WEIR_TOPIC_DELIVERY_STATE: "",
  };
  await expectJourney({ eventLog: "postgres", env });
});
