/** @module-tag both-logs */
import { expect, test } from "vitest";

import { type GroupCommand } from "#core/consumers/state.ts";
import { commandGroup, listMembers } from "#postgres/consumers/control.ts";
import { transaction } from "#postgres/db/tx.ts";

import { eventRecords, openBench } from "../support/workers/fixture.ts";

const soon = { timeout: 30_000, interval: 20 };

test("a paused group reports its current lag, also from a worker that starts during the pause", async () => {
  await using bench = await openBench(2);
  const { db, group, events } = bench;
  const lagOf = (partition: number): string =>
    `weir_consumer_lag{group="${group}",topic="${events}",partition="${partition}"}`;
  const states = async () => (await listMembers(db, group)).map(({ state }) => state);
  const send = (command: GroupCommand) =>
    transaction(db, (tx) => commandGroup(tx, { group, command, by: "alice" }));

  {
    await using worker = bench.work({ lagIntervalMs: 100 });
    await expect.poll(states, soon).toEqual(["RUNNING"]);
    await send("PAUSE");
    await expect.poll(states, soon).toEqual(["PAUSED"]);
    await bench.publish(...eventRecords(bench, 7));
    await expect.poll(() => worker.metric(lagOf(0)), soon).toBe(7);

    await send("RESUME");
    await expect.poll(() => bench.rows(), soon).toBe(7);
    await send("PAUSE");
    await expect.poll(states, soon).toEqual(["PAUSED"]);
    expect(await worker.metric(lagOf(0))).toBe(0);
  }
  // The other partition has never had a record.
  await bench.publish(...eventRecords(bench, 2), ...eventRecords(bench, 3, 1));
  await using worker = bench.work({ lagIntervalMs: 100 });
  await expect.poll(() => worker.metric(lagOf(0)), soon).toBe(2);
  expect(await worker.metric(lagOf(1))).toBe(3);
}, 120_000);
