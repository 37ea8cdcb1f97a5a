import { expect, test } from "vitest";

import { openBench } from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";
import { letters, replayedIds, currentRedrive, soon, start, unreplayed, upTo } from "./redrive-fixture.ts";

test("another worker resumes a redrive after a kill, and every event is stored once", async () => {
  await using bench = await openBench();
  await letters(bench, 3_000);
  const redrive = await start(bench, { maxPerSecond: 400 });
  await using persist = await startWorkerProcess(bench, { WEIR_WORKER_ROLES: "persist" });
  {
    await using killed = await startWorkerProcess(bench, { WEIR_WORKER_ROLES: "redrive" });
    await expect
      .poll(async () => (await currentRedrive(bench, redrive)).counts.REPLAYED ?? 0, soon)
      .toBeGreaterThan(500);
    process.kill(killed.child.pid, "SIGKILL");
    await killed.child.exited;
  }
  const before = await currentRedrive(bench, redrive);
  expect(before).toMatchObject({ state: "RUNNING" });
  // Expire the lease instead of waiting for it.
  await bench.db.pool.query("update admin.redrive set lease_until = now()");
  await using _other = await startWorkerProcess(bench, { WEIR_WORKER_ROLES: "redrive" });
  await expect.poll(async () => (await currentRedrive(bench, redrive)).state, soon).toBe("COMPLETED");
  const done = await currentRedrive(bench, redrive);
  expect(done).toMatchObject({ epoch: before.epoch + 1n, counts: { REPLAYED: 3_000 } });
  expect(await unreplayed(bench)).toBe(0);
  await expect.poll(() => bench.rows(), soon).toBe(3_000);
  const ids = await replayedIds(bench);
  expect(new Set(ids)).toEqual(new Set(upTo(3_000)));
  expect(ids.length).toBeLessThanOrEqual(4_000);
  expect(persist.output()).not.toContain("conflict");
}, 90_000);
