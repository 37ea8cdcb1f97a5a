import { expect, test } from "vitest";

import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { takeStep } from "#postgres/recoveries/steps.ts";
import { startRecovery } from "#postgres/recoveries/store.ts";
import { changeSubscription, createSubscription } from "#postgres/subscriptions/store.ts";

import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";
import { PULL } from "../../support/deliveries/queue.ts";

const suite = useDatabase();

async function startBackfill(db: Database, id: string): Promise<bigint> {
  const ref = { id, restriction: { tenant: undefined } };
  const retry = { delaysMs: [], statuses: [] };
  const values = { description: "", filter: "", ordered: false, retry, destination: PULL, secrets: null };
  await createSubscription(db, ref, values, 1);
  const range = { mode: "MISSING", since: 0n, until: null, byFailureTime: false, filter: "" } as const;
  const started = await changeSubscription(db, ref, (queue) => startRecovery(queue, range, "alice", 1));
  if (typeof started !== "object") throw new Error("The recovery did not start.");
  return started.recovery.id;
}

test("a tenant's recovery holds no connection while it searches", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  await takeStep(db, createEventStore(db), await startBackfill(db, "acme/main"), DEFAULT_TENANT_LIMITS);
  expect((await db.pool.query("select planned from delivery.recovery")).rows).toEqual([{ planned: true }]);
});

test("a worker discards its search if another has taken a step meanwhile", async () => {
  const id = await startBackfill(suite.db, "other/main");
  const store = createEventStore(suite.db);
  const overtaken: typeof store = {
    ...store,
    async page(query) {
      await takeStep(suite.db, store, id, DEFAULT_TENANT_LIMITS);
      return store.page(query);
    },
  };
  expect(await takeStep(suite.db, overtaken, id, DEFAULT_TENANT_LIMITS)).toBe(Infinity);
});
