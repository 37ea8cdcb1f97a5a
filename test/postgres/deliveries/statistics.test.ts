import { afterEach, expect, it } from "vitest";

import { readOverview } from "#postgres/deliveries/statistics.ts";
import { pauseSubscription } from "#postgres/subscriptions/store.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE } from "../../support/deliveries/queue.ts";

const suite = useDatabase();
const { signal } = new AbortController();

afterEach(() => suite.db.pool.query("update delivery.subscription set deleted_at = now()"));

async function readById() {
  const { subscriptions } = await readOverview(suite.db, signal);
  return Object.fromEntries(
    subscriptions.map(({ id, oldestSeconds, ...counts }) => [
      id,
      { ...counts, minutes: Math.floor(oldestSeconds / 60) },
    ]),
  );
}

/** Adds subscriptions with the settings of `key`. Each has `backlog` deliveries that are two hours old. */
async function addCopies(key: number, prefix: string, count: number, backlog = 0, state = "ACTIVE") {
  await suite.db.pool.query(
    `with added as (
      insert into delivery.subscription (id, state, description, filter, ordered, retry, destination)
      select $2 || n, $5, '', filter, ordered, retry, destination from delivery.subscription, generate_series(1, $3) as n
      where key = $1 returning key
    ), queues as (insert into delivery.queue (subscription) select key from added)
    insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, created_at, queued_at, due_at)
    select key, '/old', n, past, gen_random_uuid(), 0, past, past, past
    from added, generate_series(1, $4) as n, (select now() - interval '2 h' as past) as times`,
    [key, prefix, count, backlog, state],
  );
}

it("reports each of the operator's subscriptions, and calls nothing late during a pause", async () => {
  const [busy, idle] = [await createQueue(suite.db), await createQueue(suite.db)];
  await busy.store({ a: 0, b: 0 });
  await busy.wait(20 * MINUTE);
  await suite.db.pool.query("update delivery.delivery set queued_at = created_at");
  await busy.store({ c: 0 });
  await addCopies(idle.key, "acme/hook-", 1, 1);
  expect(await readById()).toEqual({
    [busy.topic]: { backlog: 3, late: 2, minutes: 20 },
    [idle.topic]: { backlog: 0, late: 0, minutes: 0 },
  });
  await busy.locked(pauseSubscription);
  expect((await readById())[busy.topic]).toEqual({ backlog: 3, late: 0, minutes: 20 });
});

it("stops counting a large backlog", async () => {
  await addCopies((await createQueue(suite.db)).key, "large-", 1, 10_001);
  expect((await readById())["large-1"]).toEqual({ backlog: 10_000, late: 1_000, minutes: 120 });
});

it("reports 200 subscriptions, and leaves out idle ones, then paused ones, then the newest backlogs", async () => {
  const recent = await createQueue(suite.db);
  await recent.store({ a: 0 });
  await addCopies(recent.key, "idle-", 200);
  await addCopies(recent.key, "paused-", 200, 1, "PAUSED");
  const reported = async () =>
    Object.keys(await readById()).map((id) => (id === recent.topic ? "recent" : id.split("-")[0]!));
  expect((await reported()).toSorted()).toEqual([...Array(199).fill("paused"), "recent"]);
  await addCopies(recent.key, "old-", 200, 1);
  expect(await reported()).toEqual(Array(200).fill("old"));
});
