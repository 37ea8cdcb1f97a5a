import { describe, expect, test } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";

import { consume } from "../support/event-log/consuming.ts";
import { publishAll, textRecord } from "../support/event-log/harness.ts";
import { type Broker, brokerConnection, openBroker } from "../support/kafka/broker.ts";
import { type OwnBroker } from "../support/kafka/own-broker.ts";
import { startProxy } from "../support/kafka/proxy.ts";

/** States how a client chooses among its bootstrap addresses. Each of them is a proxy in front of the same broker. */
export function describeBootstrapping(name: KafkaClientName, ownBroker: () => OwnBroker): void {
  const open = (): Promise<Broker> => openBroker(brokerConnection(ownBroker().address), name);
  const warnings = ({ log }: Broker) => log.lines.filter(([level]) => level === "warn");

  describe("a client with several addresses", () => {
    test("describes, publishes and consumes although its first addresses hang", async () => {
      await using stack = new AsyncDisposableStack();
      const broker = stack.use(await open());
      const topic = await broker.topic(1);
      // Each role gets new addresses, because a process remembers which ones were late.
      async function openBehindHung() {
        const hung = await Promise.all(
          [1, 2, 3].map(async () => stack.use(await startProxy(ownBroker().port))),
        );
        for (const proxy of hung) proxy.mode = "stall";
        const addresses = [...hung, ownBroker()].map(({ address }) => address);
        return broker.openLog({ connection: brokerConnection(addresses.join()) });
      }
      expect(await (await openBehindHung()).admin.partitionCount(topic)).toBe(1);
      await publishAll({ ...broker, eventLog: await openBehindHung() }, [textRecord(topic, 0, "a")]);
      await using consuming = consume({ eventLog: await openBehindHung() }, topic);
      await expect.poll(() => consuming.values(), { timeout: 30_000 }).toEqual(["a"]);
      expect(warnings(broker)).toEqual([]);
    });

    test("asks another broker once its bootstrap address hangs", async () => {
      await using broker = await open();
      await using proxy = await startProxy(ownBroker().port);
      const topic = await broker.topic(1);
      const { admin } = await broker.openLog({ connection: brokerConnection(proxy.address) });
      expect(await admin.partitionCount(topic)).toBe(1);
      proxy.mode = "stall";
      expect(await admin.partitionCount(topic)).toBe(1);
    });

    test("accepts late answers if every address is slow", async () => {
      await using stack = new AsyncDisposableStack();
      const broker = stack.use(await open());
      const topic = await broker.topic(1);
      const proxies = [ownBroker().proxy, stack.use(await startProxy(ownBroker().port))];
      for (const proxy of proxies) proxy.delayMs = 700;
      stack.defer(() => void (ownBroker().proxy.delayMs = 0));
      const connection = brokerConnection(proxies.map(({ address }) => address).join());
      const eventLog = await broker.openLog({ connection });
      await using consuming = consume({ eventLog }, topic);
      await publishAll({ ...broker, eventLog }, [textRecord(topic, 0, "a")]);
      await expect.poll(() => consuming.values(), { timeout: 45_000 }).toEqual(["a"]);
      expect(warnings(broker)).toEqual([]);
    });
  });
}
