/** @module-tag kafka */
import { expect, test } from "vitest";

import { createEmptyDatabase } from "../support/database.ts";
import { startWeir } from "../support/weir.ts";
import { expectWebhook, WEBHOOK_SETTINGS } from "../support/deliveries/webhook.ts";

test.each(["platformatic", "kafkajs"])(
  "with %s, it goes from an empty database to a webhook",
  async (client) => {
    await using database = await createEmptyDatabase();
    const env = { ...WEBHOOK_SETTINGS, WEIR_KAFKA_CLIENT: client };
    await using weir = await startWeir({ serve: true, eventLog: "kafka", databaseUrl: database.url, env });
    await expectWebhook(weir, await weir.token());
    await weir.server.stop();
    expect(weir.server.exit()).toEqual({ code: 0, signal: null });
  },
);
