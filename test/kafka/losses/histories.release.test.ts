/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { ConsumerState } from "#gen/weir/admin/v1/consumer_pb.ts";

import { brokerConnection, openBroker } from "../../support/kafka/broker.ts";
import { startOwnBroker } from "../../support/kafka/own-broker.ts";
import { createRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { sql } from "../../support/server/poison.ts";
import { startWeir } from "../../support/weir.ts";
import { type Acknowledged, covers, operate, patiently } from "./fixture.ts";

const ROUNDS = 4;
const STEPS = 12;

test(`every acknowledged event is stored, skipped on purpose or inside a reported loss (seed ${SEED})`, async () => {
  const random = createRandom(SEED);
  await using own = await startOwnBroker();
  await using weir = await startWeir({ brokers: own.address, serve: true });
  const { cli, group, publish, untilStored, losses, storedIds, show } = operate(weir);
  const connect = () => openBroker(brokerConnection(own.address));

  /** Waits until the group has stored the whole log, and follows the runbook if a partition fails. */
  async function catchUp(): Promise<void> {
    await cli("consumers", "start", weir.group);
    const markers = [...(await publish(1, 0)), ...(await publish(1, 1)), ...(await publish(1, 2))];
    const state = async () => {
      if ((await show()).observedState === ConsumerState.FAILED)
        await group("restart", "--to", "earliest", "--yes");
      const stored = await storedIds();
      return markers.every(({ id }) => stored.has(id));
    };
    await expect.poll(state, patiently).toBe(true);
  }

  for (let round = 0; round < ROUNDS; round += 1) {
    const history: string[] = [];
    const ledger: Acknowledged[] = [];
    const [skipped, deleted, vanished, invisible] = [0, 1, 2, 3].map(() => new Set<Acknowledged>());
    let copy: { readonly restore: () => Promise<void>; readonly events: number } | undefined;
    const isInLog = (event: Acknowledged) => !deleted!.has(event) && !vanished!.has(event);
    const publishSome = async () =>
      void ledger.push(...(await publish(1 + random.below(4), random.below(3))));

    const steps = {
      publish: publishSome,
      pause: async () => void (await cli("consumers", "pause", weir.group)),
      catchUp,
      async delete() {
        const last = random.pick(ledger.filter(isInLog));
        await using broker = await connect();
        if (last !== undefined)
          await broker.deleteRecords(weir.topic, last.partition, BigInt(last.offset + 1));
        for (const event of ledger.filter(isInLog))
          if (event.partition === last.partition && event.offset <= last.offset) deleted!.add(event);
      },
      async reset() {
        const target = random.pick(["stored", "earliest", "latest"]);
        history.push(target);
        const { code } = await cli("consumers", "restart", weir.group, "--to", target, "--yes");
        if (code === 0 && target === "latest")
          for (const event of ledger.filter(isInLog)) skipped!.add(event);
      },
      async restore() {
        await show();
        const gone = ledger.slice(copy!.events);
        const stored = await storedIds();
        await copy!.restore();
        for (const event of gone) vanished!.add(event);
        const isRefilled = random.chance(0.5);
        history.push(isRefilled ? "refilled" : "left short");
        const unread = gone.filter((event) => !stored.has(event.id) && !skipped!.has(event));
        if (isRefilled) {
          // The manual says that Weir cannot see unread records vanish if their offsets are refilled at once.
          for (const event of unread) invisible!.add(event);
          for (const { partition } of gone) ledger.push(...(await publish(1, partition)));
        } else {
          const isReported = async () => {
            const [all, now] = [await losses().catch(() => []), await storedIds()];
            const isCovered = (event: Acknowledged) =>
              all.some((loss) => loss.endTime === null || covers(loss, event));
            return unread.every((event) => now.has(event.id) || isCovered(event));
          };
          await vi.waitUntil(isReported, patiently);
        }
        await catchUp();
      },
    };

    const [copyAt, restoreAt] =
      round % 2 === 0 ? [] : [random.below(STEPS / 2), STEPS / 2 + random.below(STEPS / 2)];
    for (let index = 0; index < STEPS; index += 1) {
      if (index === copyAt) {
        copy = { restore: await own.copyDisk(), events: ledger.length };
        history.push("copy");
      }
      const choices = ["publish", "pause", "pause", "delete", "delete", "reset", "catchUp"] as const;
      const step = index === restoreAt ? "restore" : random.pick(choices);
      history.push(step);
      await publishSome();
      await steps[step]();
    }
    await catchUp();

    const [stored, reported] = [await storedIds(), await losses()];
    const missing = ledger.filter((event) => !stored.has(event.id));
    const isReported = (event: Acknowledged) =>
      reported.some(
        (loss) =>
          covers(loss, event) &&
          ((vanished!.has(event) && loss.summary.includes("truncated")) ||
            loss.lostOffsets.some(
              ({ partition, from, to }) =>
                partition === event.partition && from <= event.offset && event.offset < to,
            )),
      );
    const isExplained = (event: Acknowledged) =>
      skipped!.has(event) || invisible!.has(event) || (!isInLog(event) && isReported(event));
    expect(
      missing.filter((event) => !isExplained(event)),
      `Unexplained after ${history.join(", ")}`,
    ).toEqual([]);
    const hasCause = vanished!.size > 0 || missing.some((event) => deleted!.has(event));
    expect(hasCause ? [] : reported, `A false alarm after ${history.join(", ")}`).toEqual([]);
    expect(await cli("audit", "--acknowledge-loss"), `After ${history.join(", ")}`).toMatchObject({
      code: 0,
    });
    // So that no period of this round covers an event of the next one.
    await sql(weir, "delete from consumer.loss_period");
    await untilStored(await publish(1));
  }
}, 600_000);
