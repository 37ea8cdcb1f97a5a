import { expect, test } from "vitest";

import { openWorkerFixture } from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";
import { letters, replayedIds, currentRedrive, soon, start, unreplayed, upTo } from "./redrive-fixture.ts";

test("another worker resumes a redrive after a kill, and every event is stored once", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 3_000);
  const redrive = await start(fixture, { maxPerSecond: 400 });
  await using persist = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "persist" });
  {
    await using killed = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "redrive" });
    await expect
      .poll(async () => (await currentRedrive(fixture, redrive)).counts.REPLAYED ?? 0, soon)
      .toBeGreaterThan(500);
    process.kill(killed.child.pid, "SIGKILL");
    await killed.child.exited;
  }
  const before = await currentRedrive(fixture, redrive);
  expect(before).toMatchObject({ state: "RUNNING" });
  // Expire the lease instead of waiting for it.
  await fixture.db.pool.query("update admin.redrive set lease_until = now()");
  await using _other = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "redrive" });
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  const done = await currentRedrive(fixture, redrive);
  expect(done).toMatchObject({ epoch: before.epoch + 1n, counts: { REPLAYED: 3_000 } });
  expect(await unreplayed(fixture)).toBe(0);
  await expect.poll(() => fixture.rows(), soon).toBe(3_000);
  const ids = await replayedIds(fixture);
  expect(new Set(ids)).toEqual(new Set(upTo(3_000)));
  expect(ids.length).toBeLessThanOrEqual(4_000);
  expect(persist.output()).not.toContain("conflict");
}, 90_000);
