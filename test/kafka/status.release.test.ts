/** @module-tag kafka */
import { randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";

import { soon } from "../support/cli/faults.ts";
import { runCli } from "../support/cli/status.ts";
import { CLIENTS } from "../support/kafka/broker.ts";
import { limitReads } from "../support/kafka/quota.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { sql } from "../support/server/poison.ts";
import { startWeir } from "../support/weir.ts";
import { describeStatus } from "./status.suite.ts";

describe("kafkajs", () => {
  describeStatus("kafkajs");
});

test.for(CLIENTS)(
  "a backlog that exceeds the read quota is stored with %s",
  { timeout: 150_000 },
  async (client) => {
    const clientId = `weir-${randomBytes(4).toString("hex")}`;
    const env = {
      WEIR_KAFKA_CLIENT: client,
      WEIR_KAFKA_CLIENT_ID: clientId,
      WEIR_TOPIC_EVENTS_PARTITIONS: "12",
    };
    await using weir = await startWeir({ serve: true, env });
    await untilConsuming(weir);
    const { ingest } = createClients(weir.baseUrl, await weir.token());
    await using _quota = await limitReads(weir.brokers, clientId, 50_000);
    await runCli(weir, "consumers", "pause", weir.group);
    // 800 kB in all, while the broker returns at most 500 kB in ten seconds.
    for (let round = 0; round < 4; round += 1) {
      const events = Array.from({ length: 40 }, (_, index) =>
        toMessage(
          sketch({ source: `/backlog/${index}` }, JSON.stringify(randomBytes(2_500).toString("hex"))),
        ),
      );
      await ingest.batchCreateEvents({ events });
    }
    await runCli(weir, "consumers", "resume", weir.group);
    const stored = () => sql(weir, "select from events.event where source like '/backlog/%'");
    await expect.poll(stored, soon).toHaveLength(160);
  },
);
