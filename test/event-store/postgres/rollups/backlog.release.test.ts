import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";

import { openDatabase } from "../../../support/postgres/fixture.ts";
import {
  claim,
  countRolledUp,
  differences,
  fill,
  openRollupDatabase,
  rollUpAll,
  sketches,
  store,
} from "./fixture.ts";

test("a backlog is rolled up in limited steps by several workers while rows arrive", async () => {
  const { url, db } = await openRollupDatabase();
  // Loading and checking the whole backlog take far longer than any step, which must fit the usual timeout.
  await using bulk = openDatabase(url, { statementTimeoutMs: 50_000 });
  await fill(bulk, 0, 70_000);
  await fill(bulk, 1, 5_000);
  const first = (await rollUp(db))!;
  // The small partition is done. The large one gets half of the step's offsets, and every third offset has a row.
  expect(first.rows).toBe(5_000 + Math.ceil(50_000 / 3));
  expect(first.lag).toBe(70_000 * 3 - 50_000);
  await using another = openDatabase(url);
  const claimed = await claim(db, 2);
  let done = false;
  const roll = async (pool: Database): Promise<void> => {
    while (!done) if (((await rollUp(pool))?.lag ?? 0) === 0) await sleep(1);
  };
  const workers = [roll(db), roll(another), roll(another)];
  for (let from = 0; from < 1_000; from += 50) {
    await store(
      db,
      claimed,
      sketches(from, from + 50, () => ({ partition: 2 })),
      BigInt(from + 50),
    );
  }
  done = true;
  await Promise.all(workers);
  await rollUpAll(db);
  expect(await differences(bulk)).toEqual([]);
  expect(await countRolledUp(db)).toBe(76_000);
}, 120_000);
