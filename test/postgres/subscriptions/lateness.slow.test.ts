import { beforeEach, expect, test } from "vitest";

import { describeWait } from "#core/deliveries/wait.ts";
import { type Sharing } from "#core/subscriptions/sharing.ts";
import { type Destination } from "#core/subscriptions/subscription.ts";
import { getDelivery } from "#postgres/deliveries/read.ts";
import { countSubscriptions, getSubscription, readTenantHealth } from "#postgres/subscriptions/read.ts";
import { updateSubscription } from "#postgres/subscriptions/store.ts";
import { detailOf } from "#runtime/finding.ts";

import { isBrokenChannel } from "../../../server/alerts/watch.ts";
import { checkSubscriptions, checkTenants } from "../../../server/status/subscriptions.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

// The cases that the random histories in test/deliveries/lateness/ do not reach.

const suite = useDatabase();
const { signal } = new AbortController();
const run = (text: string) => suite.db.pool.query(text);
const restriction = { tenant: undefined };
const WEBHOOK = { destination: { kind: "webhook" } as Destination };
const HANG = { count: 1, leaseMs: 60 * MINUTE };

beforeEach(async () => {
  await run(
    "update delivery.subscription set deleted_at = now(); delete from delivery.delivery; delete from admin.restore",
  );
});

function pass(minutes: number) {
  const back = (columns: string) => columns.replaceAll(/\w+/g, `$& = $& - interval '${minutes} min'`);
  return run(`
    update delivery.delivery set ${back("created_at, queued_at, due_at, leased_at, not_before, finished_at")};
    update delivery.queue set ${back("last_success_at, resumed_at, next_lease_at")};
    update delivery.failure_summary set ${back("last_error_at")};
    update delivery.recovery set ${back("started_at, updated_at, ended_at")};
    update admin.restore set ${back("released_at")}`);
}

const findings = async () => (await checkSubscriptions(suite.db, signal)).findings;

async function start(options?: QueueOptions) {
  const queue = await createQueue(suite.db, options);
  return { ...queue, view: async () => (await getSubscription(suite.db, { id: queue.topic, restriction }))! };
}

test("the finding says how many deliveries are late, where they are, since when, and what to do", async () => {
  const queue = await start({ ordered: true });
  await queue.locked((locked) => updateSubscription(locked, { lateAfterMs: 5 * MINUTE }));
  await queue.store({ fails: 0, succeeds: 0, hangs: 0, waits: 0, behind1: 0, behind2: 0 });
  await run("update delivery.delivery set order_key = id where event_id in ('fails', 'succeeds', 'waits')");
  await queue.end(await queue.pull({ count: 1 }), "RETRYABLE");
  await queue.end(await queue.pull({ count: 1 }), "SUCCEEDED");
  await queue.pull(HANG);
  await pass(4);
  expect(await findings()).toEqual([]);
  await pass(2);
  const [{ since }] = (await run("select min(created_at) + '5 min' as since from delivery.delivery")).rows;
  const [finding] = await findings();
  expect(finding).toMatchObject({ code: "SUBSCRIPTION_LATE", status: "warning" });
  for (const text of [
    "5 deliveries are still unfinished after 5m: 1 retrying, 1 with a consumer, 2 behind another with the same key, 1 waiting.",
    "a handler that hangs",
    `late since ${new Date(since).toISOString()}`,
    `weir subscriptions retry-now ${queue.topic}`,
    `weir subscriptions update ${queue.topic} --late-after`,
  ])
    expect(detailOf(finding!)).toContain(text);
});

test("time on hold does not count", async () => {
  await (await start(WEBHOOK)).store({ a: 0 });
  await run("insert into admin.restore default values");
  await pass(60);
  expect(await findings()).toEqual([]);
  await run("update admin.restore set released_at = now()");
  await pass(14);
  expect(await findings()).toEqual([]);
  await pass(2);
  expect(await findings()).toMatchObject([{ code: "SUBSCRIPTION_LATE" }]);
});

test.each(["cancel", "undo"] as const)(
  "a job to %s that never ends does not hide late deliveries",
  async (job) => {
    const queue = await start({ ordered: true });
    await queue.store({ a: 0 });
    await queue[job]();
    await pass(16);
    expect(await findings()).toMatchObject([
      {
        code: "SUBSCRIPTION_LATE",
        actions: [
          { kind: "VIEW_RECOVERIES", command: expect.stringContaining("weir deliveries recoveries") },
        ],
      },
    ]);
  },
);

test("a long queue behind a postponed delivery does not hide the late deliveries of other keys", async () => {
  const queue = await start({ ordered: true });
  await queue.store({ fails: 0, hangs: 0, waits: 0, backsOff: 0 });
  await run("update delivery.delivery set order_key = id");
  await queue.end(await queue.pull({ count: 1 }), "RETRYABLE");
  await queue.pull(HANG);
  await pass(16);
  await run("update delivery.delivery set due_at = now() + '1 min' where event_id = 'backsOff'");
  await run(`
    insert into delivery.delivery
      (subscription, source, event_id, occurred_at, event_hash, data_size, order_key, created_at, queued_at, due_at, not_before)
    select ${queue.key}, '/behind', n, queued, gen_random_uuid(), 0, 0, queued, queued, due, due from generate_series(0, 10100) as n,
      lateral (select now() - interval '1 d' as queued, case when n = 0 then now() + interval '1 d' end as due) as times order by n`);
  expect((await queue.view()).lateness).toMatchObject({
    count: 4,
    isCapped: true,
    places: { retrying: 1, withConsumer: 1, givenBack: 1, waiting: 1 },
  });
});

test("Weir's own events are late only in large numbers", async () => {
  const queue = await start(WEBHOOK);
  for (const [count, condition] of [
    [99, "HEALTHY"],
    [1, "LATE"],
  ] as const) {
    await queue.store(
      Object.fromEntries(Array.from({ length: count }, (_, index) => [`${count}-${index}`, 0])),
    );
    await run("update delivery.delivery set source = '/weir'");
    await pass(16);
    expect((await queue.view()).condition).toBe(condition);
  }
});

test("LATE needs the operator's attention, but neither breaks a channel for alerts nor counts as a failing tenant", async () => {
  const queue = await start(WEBHOOK);
  const rename = (id: string) =>
    run(`update delivery.subscription set id = '${id}' where key = ${queue.key}`);
  await queue.store({ a: 0 });
  await pass(16);
  await rename("alerts");
  const failing = { owner: undefined, restriction, text: "", state: undefined, isFailing: true };
  expect(await countSubscriptions(suite.db, failing)).toBe(1);
  expect((await findings()).map(isBrokenChannel)).toEqual([false]);

  await rename("acme/shop");
  await run(
    `update delivery.delivery set state = 'RETRYING', due_at = now() + '1 h'; update delivery.queue set last_success_at = now()`,
  );
  expect(await getSubscription(suite.db, { id: "acme/shop", restriction })).toMatchObject({
    condition: "LATE",
  });
  expect(await checkTenants(suite.db, signal)).toEqual([]);
  expect((await readTenantHealth(suite.db, ["acme"])).get("acme")).toMatchObject({
    failingSubscriptionCount: 0,
  });

  // Falling behind does both.
  await run("update delivery.delivery set state = 'PENDING', due_at = queued_at");
  expect(await checkTenants(suite.db, signal)).toHaveLength(1);
  await rename("alerts");
  expect((await findings()).map(isBrokenChannel)).toEqual([true]);
});

/** A pull subscription with long leases. The subject of each event is the first letter of its id. */
async function startShared(sharing: Sharing) {
  const queue = await start({ destination: { ...PULL, leaseMs: 60 * MINUTE, ...sharing } });
  return {
    ...queue,
    async add(...ids: string[]) {
      for (const id of ids) {
        const stored = queue.event(id);
        await queue.persist({ ...stored, event: { ...stored.event, subject: id[0]! } });
      }
    },
    handle: async (count: number) => queue.end(await queue.pull({ count }), "SUCCEEDED"),
    async waitOf(event: string) {
      const [{ id }] = (await run(`select id from delivery.delivery where event_id = '${event}'`)).rows;
      return describeWait(
        (await getDelivery(suite.db, { id: BigInt(id), subscription: queue.topic, restriction }))!,
      );
    },
  };
}

test.each([
  [{ maxInFlight: 1 }, "1 in flight"],
  [{ maxPerSecond: 1 }, "1 per second"],
  [{ fairBy: "subject", maxInFlightPerGroup: 1 }, "1 in flight per group"],
  [{ fairBy: "ext.absent", maxInFlightPerGroup: 1 }, "1 in flight per group"],
])("with %o, a delivery and the finding blame the limit only while it is reached", async (sharing, limit) => {
  const queue = await startShared(sharing);
  await queue.add("a1", "a2", "a3");
  await pass(16);
  await queue.handle(1);
  await pass(1);
  expect(await queue.waitOf("a3")).toContain("waits for a consumer");
  expect(detailOf((await findings())[0]!)).toContain(`is limited to ${limit}. If the consumers`);

  await queue.pull();
  // The rate stays used up, however slowly this test runs.
  await run("update delivery.queue set next_lease_at = next_lease_at + '1 min'");
  const isAbsent = Object.values(sharing).includes("ext.absent");
  const cause =
    " Its event lacks ext.absent, or it was queued before that field was chosen. All such deliveries count as one group.";
  expect(await queue.waitOf("a3")).toBe(
    `It is due, and waits for the subscription's limit of ${limit}.${isAbsent ? cause : ""}`,
  );
  const [finding] = await findings();
  expect(finding!.code).toBe("SUBSCRIPTION_FALLING_BEHIND");
  expect(detailOf(finding!)).toContain(`the limit of ${limit}, so more consumers would not help`);
  expect(detailOf(finding!)).not.toMatch(/keep up|hangs/);
  expect(detailOf(finding!).includes("their events lack")).toBe(isAbsent);
});

test("a delivery says that it was queued before groups were turned on", async () => {
  const queue = await startShared({});
  await queue.add("a1");
  await run(`update delivery.subscription set destination = destination || '{"fairBy": "subject"}'`);
  expect(await queue.waitOf("a1")).toContain("before groups were turned on");
});

test("a handler that hangs and fills its group is reported after a resume, while other groups take their turns", async () => {
  const queue = await startShared({ fairBy: "subject", maxInFlightPerGroup: 1 });
  await queue.add("a1", "a2");
  await run("update delivery.queue set resumed_at = now()");
  await queue.pull();
  await pass(16);
  await queue.add("b1", "b2");
  await queue.handle(1);
  expect(await queue.waitOf("b2")).toContain("to pull it. Fair queuing groups the deliveries by subject.");
  expect(detailOf((await findings())[0]!)).toMatch(
    /^2 deliveries .*limit of 1 in flight per group.*a handler that hangs/,
  );
});

test("with turns, a pause's backlog and the events behind it are late only once it stops moving", async () => {
  const queue = await startShared({ fairBy: "subject" });
  await queue.add("a1", "a2", "a3", "b1");
  await run("update delivery.queue set resumed_at = now()");
  await queue.add("a4", "c1");
  await queue.handle(3);
  await pass(16);
  await queue.handle(1);
  expect(await findings()).toEqual([]);
  await pass(16);
  expect((await queue.view()).lateness).toMatchObject({ count: 2 });
});

test("falling behind gives the measured rate, says since when, and blames a rate limit only if that sets the pace", async () => {
  const queue = await start({ destination: { ...PULL, maxPerSecond: 5 } });
  await queue.store({ waits: 0 });
  await pass(20);
  await run(`update delivery.subscription set created_at = now() - interval '1 h';
    update delivery.queue set last_success_at = now(), next_lease_at = now() + interval '1 min';
    delete from delivery.notice; insert into delivery.finish_count values (${queue.key}, now(), 75)`);
  const [slow] = await findings();
  expect(detailOf(slow!)).toMatch(
    /does not keep up.* finished at 1\.[1-4] a second, which is below the limit of 5\./,
  );
  expect(detailOf(slow!)).not.toMatch(/wait for the limit|is limited to/);
  expect((Date.now() - Number(slow!.since) / 1_000) / MINUTE).toBeCloseTo(5, 0);

  await run("update delivery.finish_count set count = 300");
  expect(detailOf((await findings())[0]!)).toMatch(
    /finished at [45](\.\d)? a second\. Deliveries wait for the limit of 5 per second/,
  );
});
