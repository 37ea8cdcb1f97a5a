import { expect, test } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { ConsumerState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { GREEN } from "../../support/cli/faults.ts";
import { readStatus } from "../../support/cli/status.ts";
import { startOwnBroker } from "../../support/kafka/own-broker.ts";
import { startWeir } from "../../support/weir.ts";
import { covers, operate, slowly } from "./fixture.ts";

/** Tests what Weir does after its broker was restored from an earlier copy of its disk. */
export function testRestore(client: KafkaClientName): void {
  test(`${client}: after a restore, no event at a reused offset is skipped, and a vanished backlog is a loss`, async () => {
    await using broker = await startOwnBroker();
    await using weir = await startWeir({ brokers: broker.address, env: { WEIR_KAFKA_CLIENT: client } });
    const worker = await weir.startWorker();
    const { cli, group, publish, untilStored, losses, show } = operate(weir);
    await untilStored(await publish(5));
    const restore = await broker.copyDisk();
    await untilStored(await publish(5));

    // The producers are back before the worker, so it never sees a short log.
    process.kill(worker.pid, "SIGSTOP");
    using wake = { [Symbol.dispose]: () => void process.kill(worker.pid, "SIGCONT") };
    await restore();
    const refill = [...(await publish(1, 0, Stage.STORED)), ...(await publish(7))];
    expect(refill[0]).toMatchObject({ offset: 5, stage: Stage.ACCEPTED });
    wake[Symbol.dispose]();
    await expect.poll(async () => (await show()).observedState, slowly).toBe(ConsumerState.FAILED);
    expect((await readStatus(weir)).problems["events topic"]).toContain("--to earliest");
    expect(await cli("audit")).toMatchObject({ code: 1 });
    expect((await cli("where", "/test/server", refill[0]!.id)).stderr).not.toContain("All records");

    await group("restart", "--to", "earliest", "--yes");
    await untilStored(refill);
    expect(await publish(1, 0, Stage.STORED)).toMatchObject([{ stage: Stage.STORED }]);
    expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });
    await expect.poll(() => readStatus(weir), slowly).toEqual(GREEN);

    await group("pause");
    const restoreAgain = await broker.copyDisk();
    const backlog = await publish(5, 1);
    expect(await show()).toMatchObject({ lag: 5n });
    await restoreAgain();
    const unacknowledged = async () =>
      (await losses()).find(({ acknowledgeTime }) => acknowledgeTime === null);
    await expect
      .poll(unacknowledged, slowly)
      .toMatchObject({ lostOffsets: [{ partition: 1, from: 0, to: 5, count: 5 }] });
    const loss = await unacknowledged();
    expect(backlog.filter((event) => !covers(loss!, event))).toEqual([]);
    await group("resume");
    await untilStored(await publish(1, 1));
    expect(await readStatus(weir)).toMatchObject({
      code: 1,
      problems: { "events topic": expect.stringContaining("may be lost") },
    });
  }, 300_000);
}
