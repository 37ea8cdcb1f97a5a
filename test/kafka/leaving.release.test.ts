/** @module-tag kafka */
import { setTimeout as sleep } from "node:timers/promises";

import { expect, test, vi } from "vitest";

import { MEMBERSHIP } from "#event-log/kafka/adapter.ts";

import { consume } from "../support/event-log/consuming.ts";
import { brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";

const soon = { timeout: 30_000, interval: 50 };

test.for(CLIENTS)(
  "%s: a consumer that stops at any point while joining leaves no member behind",
  async (client) => {
    await using broker = await openBroker(brokerConnection(), client);
    // A leftover member must outlast the poll, and a slow join must not make a member give up leaving.
    const limits: Record<"sessionMs" | "rebalanceMs" | "leaveMs", number> = MEMBERSHIP;
    using _session = vi.spyOn(limits, "sessionMs", "get").mockReturnValue(120_000);
    using _rebalance = vi.spyOn(limits, "rebalanceMs", "get").mockReturnValue(120_000);
    using _leave = vi.spyOn(limits, "leaveMs", "get").mockReturnValue(20_000);
    const topic = await broker.topic(1);
    const group = broker.name("group");
    const delays = Array.from({ length: 9 }, (_, index) => () => sleep(index * 10));
    // On a slow machine, every delay ends before the first member reaches the broker.
    const untilListed = () =>
      vi.waitUntil(async () => (await broker.admin.groupMembers(group)).length > 0, { ...soon, interval: 5 });
    for (const wait of [...delays, untilListed]) {
      const members = [1, 2, 3].map(() => consume(broker, topic, {}, { group }));
      await wait();
      await Promise.all(members.map((member) => member.stop()));
      await expect.poll(() => broker.admin.groupMembers(group), soon).toEqual([]);
    }
  },
);
