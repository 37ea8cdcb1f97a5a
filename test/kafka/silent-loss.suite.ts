import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Broker, brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";
import { type OwnBroker } from "../support/kafka/own-broker.ts";
import {
  judge,
  openPublisher,
  type Publisher,
  type PublisherName,
  type Verdict,
} from "../support/kafka/publishers.ts";

// Reproduces the ways in which a Kafka client silently loses records (docs/internals/decisions/kafka-client.md), on a real broker
// behind a proxy. Plain kafkajs is the control: it must lose records in every scenario, or the scenario proves nothing.

const PUBLISHERS: readonly PublisherName[] = ["plain kafkajs", ...CLIENTS];

/** Defines the experiments, on a broker that they may kill. */
export function describeSilentLoss(ownBroker: () => OwnBroker): void {
  const resources = new AsyncDisposableStack();
  let own: OwnBroker;
  const brokers = new Map<PublisherName, Broker>();
  beforeAll(async () => {
    own = ownBroker();
    for (const name of CLIENTS) {
      brokers.set(name, resources.use(await openBroker(brokerConnection(own.address), name)));
    }
    brokers.set("plain kafkajs", brokers.get("kafkajs")!);
  });
  afterAll(() => resources.disposeAsync());

  /** Runs every publisher while a fault hits its acknowledgements, then checks the results against the log. */
  async function experiment(fault: () => Promise<void>): Promise<ReadonlyMap<PublisherName, Verdict>> {
    await using stack = new AsyncDisposableStack();
    const all = await Promise.all(
      PUBLISHERS.map(async (name) => {
        const broker = brokers.get(name)!;
        const topic = await broker.topic(1);
        const publisher: Publisher = stack.use(await openPublisher(name, broker, topic));
        await publisher.publish([[0, "first"]]);
        return { name, broker, topic, publisher };
      }),
    );
    const happening = fault();
    // Two concurrent batches, so that plain kafkajs queues the second behind the first.
    const early = all.flatMap(({ publisher }) => [
      publisher.publish([[0, "a"]]),
      publisher.publish([[0, "b"]]),
    ]);
    await happening;
    await Promise.all([...early, ...all.map(({ publisher }) => publisher.publish([[0, "c"]]))]);
    await Promise.all(all.map(({ publisher }) => publisher.publish([[0, "last"]])));
    const verdicts = all.map(
      async ({ name, broker, topic, publisher }) => [name, await judge(broker, topic, publisher)] as const,
    );
    return new Map(await Promise.all(verdicts));
  }

  const FAULTS: Readonly<Record<string, () => Promise<void>>> = {
    async "an acknowledgement is lost"() {
      own.proxy.mode = "swallow";
      await own.proxy.withheld(PUBLISHERS.length);
      own.proxy.mode = "pass";
      own.proxy.cut();
    },
    async "the connection is cut right after a request"() {
      own.proxy.mode = "sever";
      await own.proxy.withheld(PUBLISHERS.length);
      own.proxy.mode = "pass";
    },
    async "the broker is killed before its acknowledgement arrives"() {
      own.proxy.mode = "swallow";
      await own.proxy.withheld(PUBLISHERS.length);
      await own.kill();
      own.proxy.mode = "pass";
      await own.start();
    },
  };

  describe.each(Object.entries(FAULTS))("when %s", (_what, fault) => {
    let verdicts: ReadonlyMap<PublisherName, Verdict>;
    beforeAll(async () => {
      verdicts = await experiment(fault);
    });

    test("plain kafkajs loses a record that it has acknowledged", async () => {
      let verdict = verdicts.get("plain kafkajs")!;
      // Which of the two requests is in flight during the fault is random, so this may take several attempts.
      for (let again = 0; again < 4 && verdict.lost.length === 0; again += 1)
        verdict = (await experiment(fault)).get("plain kafkajs")!;
      expect(verdict.acknowledged).toBeGreaterThan(0);
      expect(verdict.lost).not.toEqual([]);
    }, 300_000);

    test.each(CLIENTS)("Weir with %s loses nothing and preserves order", (name) => {
      const verdict = verdicts.get(name)!;
      expect(verdict).toMatchObject({ lost: [], published: [], overtaken: [] });
      // All except "c", which may be rejected while the broker is unavailable.
      expect(verdict.acknowledged).toBeGreaterThanOrEqual(4);
    });
  });
}
