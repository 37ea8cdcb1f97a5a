/** @module-tag kafka */
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { CLIENTS, brokerConnection, openBroker } from "../../support/kafka/broker.ts";
import { type OwnBroker, startOwnBroker } from "../../support/kafka/own-broker.ts";
import { sql } from "../../support/server/poison.ts";
import { startWeir } from "../../support/weir.ts";
import { covers, operate, patiently } from "./fixture.ts";

let own: OwnBroker;
beforeAll(async () => {
  // The default is 15 s between compactions.
  own = await startOwnBroker({ properties: () => ({ "log.cleaner.backoff.ms": "100" }) });
});
afterAll(() => own[Symbol.asyncDispose]());

test.each(CLIENTS)(
  "%s: records that compaction removes unread are a loss, but stored ones and transaction markers are not",
  async (client) => {
    await using broker = await openBroker(brokerConnection(own.address));
    await using weir = await startWeir({
      brokers: own.address,
      workers: true,
      env: { WEIR_KAFKA_CLIENT: client },
    });
    const { cli, group, publish, untilStored, losses, storedIds } = operate(weir);
    await untilStored(await publish(3));
    await group("pause");
    const compacted = await publish(6);
    const change = (config: Record<string, string>) => broker.admin.changeTopic(weir.topic, config);
    await change({ "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.001", "segment.ms": "1" });
    // Kafka compacts only the segments that later records have closed.
    const isGone = async () => {
      compacted.push(...(await publish(1)));
      return (await broker.admin.readAt({ topic: weir.topic, partition: 0 }, 8n)) === undefined;
    };
    await expect.poll(isGone, patiently).toBe(true);
    await change({ "cleanup.policy": "delete" });
    // The broker applies the change a moment later, and rejects a record without a key until then.
    await vi.waitFor(() => broker.transactions(weir.topic, [["abort", "aborted"]]), patiently);
    const [last] = await publish(1);
    await group("resume");
    await untilStored([last!]);

    const stored = await storedIds();
    const lost = compacted.filter(({ id }) => !stored.has(id));
    const [loss] = await losses();
    expect(loss!.lostOffsets).toEqual([
      { partition: 0, from: 3, to: lost.at(-1)!.offset + 1, count: lost.length },
    ]);
    expect(lost.filter((event) => !covers(loss!, event))).toEqual([]);
    expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });

    // Reading the log again finds the same gaps, and those of the three events that were stored in time.
    const skips = () => sql(weir, "select from_offset, to_offset, kind from consumer.skip order by 1");
    const before = await skips();
    await group("restart", "--to", "earliest", "--yes");
    await untilStored(await publish(1));
    expect(await skips()).toEqual(before);
    expect(await cli("audit")).toMatchObject({ code: 0 });
  },
  180_000,
);
