/** @module-tag kafka */
import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import { unaccounted } from "./audit.ts";
import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";

const soon = { timeout: 40_000, interval: 100 };

test("scaling from 1 to 4 to 1 workers under load causes no loss and no duplicates", async () => {
  const partitions = 6;
  await using fixture = await openWorkerFixture(partitions);
  let published = 0;
  const load = new AbortController();
  const loading = (async () => {
    while (!load.signal.aborted) {
      // Limit the backlog, because Kafka accepts records faster than they are stored.
      if (published - (await fixture.rows()) > 5_000) {
        await sleep(20);
        continue;
      }
      const records = Array.from({ length: partitions }, (_, partition) =>
        eventRecords(fixture, 20, partition),
      );
      await fixture.publish(...records.flat());
      published += records.flat().length;
    }
  })();
  const owners = async (): Promise<number> =>
    (await fixture.db.pool.query("select from consumer.checkpoint group by owner")).rowCount ?? 0;
  const goesOn = async (): Promise<void> => {
    const before = await fixture.rows();
    await expect.poll(() => fixture.rows(), soon).toBeGreaterThan(before + 500);
  };

  await using first = await startWorkerProcess(fixture);
  await goesOn();
  {
    await using second = await startWorkerProcess(fixture);
    await using third = await startWorkerProcess(fixture);
    await using fourth = await startWorkerProcess(fixture);
    await expect.poll(owners, soon).toBe(4);
    await goesOn();
    // Stop one worker and kill another. The third stops at the end of this block.
    await second.child.stop();
    fourth.child.kill();
    await fourth.child.exited;
    await goesOn();
    expect(third.child.exit()).toBeUndefined();
  }
  await expect.poll(owners, soon).toBe(1);
  await goesOn();
  load.abort();
  await loading;
  await expect.poll(() => fixture.rows(), { ...soon, timeout: 60_000 }).toBe(published);
  await expect
    .poll(() => first.metric(`weir_consumer_partitions{group="${fixture.group}",state="assigned"}`))
    .toBe(partitions);
  const { rows } = await fixture.db.pool.query<{ next: number; highest: number }>(
    `select next_offset::int as next, (select max("offset")::int + 1 from events.event e where e.partition = c.partition) as highest
     from consumer.checkpoint c`,
  );
  expect(rows).toHaveLength(partitions);
  for (const { next, highest } of rows) expect(next).toBe(highest);
  expect(await unaccounted(fixture)).toBe(0n);
  const { rowCount } = await fixture.db.pool.query("select from events.duplicate");
  expect(rowCount).toBe(0);
}, 180_000);
