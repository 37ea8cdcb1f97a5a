/** @module-tag both-logs */
import { expect, test } from "vitest";

import { type GroupCommand } from "#core/consumers/state.ts";
import { commandGroup, listMembers } from "#postgres/consumers/control.ts";
import { transaction } from "#postgres/db/tx.ts";

import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";

const soon = { timeout: 30_000, interval: 20 };

test("a paused group reports its current lag, also from a worker that starts during the pause", async () => {
  await using fixture = await openWorkerFixture(2);
  const { db, group, events } = fixture;
  const lagOf = (partition: number): string =>
    `weir_consumer_lag{group="${group}",topic="${events}",partition="${partition}"}`;
  const states = async () => (await listMembers(db, group)).map(({ state }) => state);
  const send = (command: GroupCommand) =>
    transaction(db, (tx) => commandGroup(tx, { group, command, by: "alice" }));

  {
    await using worker = fixture.work({ lagIntervalMs: 100 });
    await expect.poll(states, soon).toEqual(["RUNNING"]);
    await send("PAUSE");
    await expect.poll(states, soon).toEqual(["PAUSED"]);
    await fixture.publish(...eventRecords(fixture, 7));
    await expect.poll(() => worker.metric(lagOf(0)), soon).toBe(7);

    await send("RESUME");
    await expect.poll(() => fixture.rows(), soon).toBe(7);
    await send("PAUSE");
    await expect.poll(states, soon).toEqual(["PAUSED"]);
    expect(await worker.metric(lagOf(0))).toBe(0);
  }
  // The other partition has never had a record.
  await fixture.publish(...eventRecords(fixture, 2), ...eventRecords(fixture, 3, 1));
  await using worker = fixture.work({ lagIntervalMs: 100 });
  await expect.poll(() => worker.metric(lagOf(0)), soon).toBe(2);
  expect(await worker.metric(lagOf(1))).toBe(3);
}, 120_000);
