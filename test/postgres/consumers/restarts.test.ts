import { expect, test } from "vitest";

import { beginRestart, claimRestart, renewRestart } from "#postgres/consumers/restarts.ts";

import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

test("a restart can be claimed only after its lease has expired or the clock has gone back", async () => {
  const leaseMs = 60_000;
  const request = {
    group: "g",
    kind: "EARLIEST",
    seeks: [],
    startedBy: "alice",
    owner: "one",
    leaseMs,
  } as const;
  const begun = await beginRestart(suite.db, request);
  if ("refused" in begun) throw new Error(begun.refused);
  const claim = () => claimRestart(suite.db, { owner: "other", leaseMs });
  expect(await claim()).toBeUndefined();
  await suite.db.pool.query("update consumer.restart set lease_until = lease_until + interval '1 hour'");
  expect(await claim()).toMatchObject({ id: begun.begun.id, epoch: 2n });
  expect(await claim()).toBeUndefined();
  await suite.db.pool.query("update consumer.restart set lease_until = now() - interval '1 ms'");
  expect(await claim()).toMatchObject({ epoch: 3n });
});

test("a lease is renewed while the pool is exhausted, and renewal does not wait for a step that has it locked", async () => {
  const request = {
    group: "busy",
    kind: "EARLIEST",
    seeks: [],
    startedBy: "alice",
    owner: "one",
    leaseMs: 0,
  } as const;
  const begun = await beginRestart(suite.db, request);
  if ("refused" in begun) throw new Error(begun.refused);
  await using db = openDatabase(suite.url, { poolSize: 1, connectTimeoutMs: 60_000 });
  const step = await db.pool.connect();
  try {
    // Polled, because the probe connection gives up after a second.
    await expect.poll(() => renewRestart(db, begun.begun, 60_000)).toBe(true);
    const { rows } = await step.query(
      "select lease_until > now() as held from consumer.restart where group_id = 'busy'",
    );
    expect(rows).toEqual([{ held: true }]);

    await step.query("begin; select from consumer.restart for update");
    await expect.poll(() => renewRestart(db, begun.begun, 60_000)).toBe(true);
    await expect.poll(() => renewRestart(db, { ...begun.begun, epoch: 0n }, 60_000)).toBe(false);
  } finally {
    step.release(true);
  }
});
