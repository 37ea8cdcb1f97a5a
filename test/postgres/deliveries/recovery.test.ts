import { expect, test } from "vitest";

import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeStep } from "#postgres/recoveries/steps.ts";
import { startRecovery } from "#postgres/recoveries/store.ts";
import { changeSubscription, createSubscription } from "#postgres/subscriptions/store.ts";

import { openDatabase, useDatabase } from "../fixture.ts";
import { PULL } from "./queue.ts";

const suite = useDatabase();

test("a tenant's recovery holds no connection while it searches", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const ref = { id: "acme/main", restriction: { tenant: undefined } };
  const retry = { delaysMs: [], statuses: [] };
  const values = { description: "", filter: "", ordered: false, retry, destination: PULL, secrets: null };
  await createSubscription(db, ref, values, 1);
  const range = { mode: "MISSING", since: 0n, until: null, byFailureTime: false, filter: "" } as const;
  const started = await changeSubscription(db, ref, (queue) => startRecovery(queue, range, "alice", 1));
  if (typeof started !== "object") throw new Error("The recovery did not start.");

  await takeStep(db, createEventStore(db), started.recovery.id, DEFAULT_TENANT_LIMITS);
  expect((await db.pool.query("select planned from delivery.recovery")).rows).toEqual([{ planned: true }]);
});
