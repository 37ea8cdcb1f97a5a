import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import { createWeirClient } from "../../sdk/index.ts";
import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openPool } from "../support/postgres/query.ts";
import { createSubscriber, PULL, type Subscriber } from "../support/deliveries/subscriber.ts";

const TYPE = "com.example.public";
const EVENTS = 2_000;
const RETRY = { delays: Array.from({ length: 20 }, () => millis(0)) };
const SINCE = timestampFromMs(Date.now() - 3_600_000);
const TABLES = "pg_stat_user_tables where schemaname in ('delivery', 'admin')";
const SLOWLY = { timeout: 60_000 };

let fixture: DeliveryFixture;
let pool: ReturnType<typeof openPool>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.1/32" } });
  pool = openPool(fixture.weir.databaseUrl, 2);
  // A vacuum would hide dead rows from the measurements.
  const { rows } = await pool.query<{ name: string }>(`select relid::regclass as name from ${TABLES}`);
  for (const { name } of rows)
    await pool.query(`alter table ${name} set (autovacuum_enabled = off, toast.autovacuum_enabled = off)`);
  await fixture.clients.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${TYPE}`, public: true },
    updateMask: { paths: ["public"] },
  });
}, 60_000);
afterAll(async () => {
  await pool[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

async function valueOf(query: string): Promise<number> {
  return Number((await pool.query<{ value: string }>(`select (${query}) as value`)).rows[0]!.value);
}

const size = (): Promise<number> => valueOf(`select sum(pg_total_relation_size(relid)) from ${TABLES}`);

/** Text that PostgreSQL cannot compress. */
const noise = (): string => randomBytes(3_072).toString("base64");

async function tenantWithEvents(): Promise<Subscriber> {
  const tenant = await createSubscriber(fixture);
  for (let sent = 0; sent < EVENTS; sent += 250)
    await tenant.publish(...Array.from({ length: 250 }, () => TYPE));
  return tenant;
}

function recover({ deliveries }: Subscriber, subscription: string) {
  return deliveries.recoverDeliveries({ subscription, since: SINCE, mode: RecoveryMode.ALL, dryRun: false });
}

const recoveriesEnd = () =>
  expect
    .poll(() => valueOf("select count(*) from delivery.recovery where state = 'RUNNING'"), SLOWLY)
    .toBe(0);

async function pull({ deliveries }: Subscriber, subscription: string) {
  const pulled = await deliveries.pullDeliveries({ subscription, maxCount: 500 });
  return { subscription, ackIds: pulled.deliveries.map(({ ackId }) => ackId) };
}

test("operations write no more than tenants are charged for them", async () => {
  const tenant = await tenantWithEvents();
  const { deliveries, main } = tenant;
  await tenant.subscribe({ ...PULL, retry: RETRY });
  const { delivery, attempt, planItem } = WRITTEN_BYTES;
  const bytesForEach = async (work: () => Promise<unknown>): Promise<number> => {
    const before = await size();
    await work();
    return ((await size()) - before) / EVENTS;
  };
  const leases: Awaited<ReturnType<typeof pull>>[] = [];

  const backfill = await bytesForEach(() => recover(tenant, main).then(recoveriesEnd));
  const lease = await bytesForEach(async () => {
    for (let count = 0; count < EVENTS; count += 500) leases.push(await pull(tenant, main));
  });
  const extension = await bytesForEach(() =>
    Promise.all(leases.map((each) => deliveries.extendLeases(each))),
  );
  const nack = await bytesForEach(() => Promise.all(leases.map((each) => deliveries.nackDeliveries(each))));

  expect(leases.flatMap(({ ackIds }) => ackIds)).toHaveLength(EVENTS);
  expect(backfill).toBeLessThan(planItem + delivery);
  expect(Math.max(lease, extension)).toBeLessThan(delivery);
  expect(nack).toBeLessThan(attempt);
}, 120_000);

test("a consumer whose errors exceed the burst is slowed down, and loses no lease", async () => {
  const tenant = await createSubscriber(fixture);
  await tenant.subscribe({ ...PULL, retry: RETRY });
  await tenant.publish(...Array.from({ length: 180 }, () => TYPE));
  await fixture.clients.tenants.updateTenant({
    tenant: { name: tenant.parent, limits: { requestsPerSecond: 50 } },
  });
  const done = new AbortController();
  const attempts: number[] = [];

  await createWeirClient({ baseUrl: fixture.weir.baseUrl, token: tenant.token }).consume(
    "main",
    (_, { attempt }) => {
      if (attempt === 1) throw new Error(noise());
      if (attempts.push(attempt) === 180) done.abort();
    },
    { signal: done.signal, onError() {} },
  );

  expect(attempts).toEqual(Array.from({ length: 180 }, () => 2));
}, 120_000);

// `npm run torture -- tenant` measures how fast such a tenant can make the database grow.
test("a tenant that writes all it can spends its burst and is limited, and what it has queued is still sent", async () => {
  const tenant = await tenantWithEvents();
  const { deliveries, subscriptions, main } = tenant;
  let requests = 0;
  // Some successes keep the circuit closed.
  await using receiver = await startReceiver((_, response) => {
    response.writeHead((requests += 1) % 3 === 0 ? 200 : 500).end(noise());
  });
  await tenant.subscribe({ ...PULL, retry: RETRY });
  await recover(tenant, main).then(recoveriesEnd);
  await tenant.subscribe(
    { destination: { case: "webhook", value: { url: receiver.url } }, retry: RETRY },
    "hook",
  );
  await fixture.clients.tenants.updateTenant({
    tenant: { name: tenant.parent, limits: { requestsPerSecond: 50 } },
  });

  const done = new AbortController();
  const reasons = new Set<string | undefined>();
  const repeat = async (pauseMs: number, work: () => Promise<unknown>): Promise<void> => {
    while (!done.signal.aborted) {
      await work().catch((error: unknown) => reasons.add(weirErrorOf(error)?.reason));
      await sleep(pauseMs);
    }
  };
  const load = Promise.all([
    repeat(200, async () => deliveries.nackDeliveries({ ...(await pull(tenant, main)), error: noise() })),
    repeat(3_000, () => recover(tenant, "subscriptions/hook")),
    repeat(3_000, () => subscriptions.resumeSubscription({ name: "subscriptions/hook" })),
    repeat(600, () => tenant.subscribe({ ...PULL, description: noise() }, "invalid")),
    repeat(5_000, async () => {
      await subscriptions.deleteSubscription({ name: "subscriptions/brief" }).catch(() => undefined);
      await tenant.subscribe(PULL, "brief");
      await recover(tenant, "subscriptions/brief");
    }),
  ]);
  try {
    const isSpent = "select count(*) from admin.tenant_budget where spent_until > now()";
    await expect.poll(() => valueOf(isSpent), SLOWLY).toBe(1);
    // What the burst has queued is still to be sent.
    const unsent = `select count(*) from delivery.delivery join delivery.subscription on key = subscription
      where subscription.id like '%/hook' and due_at < now()`;
    await expect.poll(() => valueOf(unsent), SLOWLY).toBe(0);
    await expect.poll(() => reasons, SLOWLY).toContain("TENANT_LIMIT");
  } finally {
    done.abort();
    await load;
  }
}, 240_000);
