import { expect, test } from "vitest";

import { beginRestart, claimRestart } from "#postgres/consumers/restarts.ts";

import { useDatabase } from "../fixture.ts";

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
