import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { cloudEvent } from "../../sdk/index.ts";
import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { queryOnce } from "../../test/support/postgres/query.ts";
import { type Clients } from "../../test/support/server/clients.ts";
import { createTenantClients } from "../../test/support/tenants.ts";
import { latencies } from "../deliveries/isolation.ts";
import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { startClient } from "../support/child-task.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { percentile } from "../support/statistics.ts";
import { currentVersion } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { scanningFilter, type TenantOptions } from "./scenario.ts";

// `npm run torture -- tenant`: a neighbour's latency and the database's growth, first while another tenant has no active
// subscription and makes no call, and then while it is as costly as its limits allow. The events are the same in both periods.

export interface NoisyTenantOptions {
  /** The length of each of the two periods. */
  readonly seconds: number;
  /** The deliveries that wait for the noisy tenant's hanging endpoints. */
  readonly events: number;
  readonly say: (line: string) => void;
}

const TYPE = "com.acme.order.paid";
/** With the four that the tenant creates itself, it has its 20 subscriptions. */
const HANGING = 16;
/** The events that it pulls, recovers and backfills. */
const STOCK = 1_000;
const LARGE_EVENTS_PER_SECOND = 5;
const CALLS_PER_SECOND = 25;
const WARM_UP_SECONDS = 8;
/** The burst is measured in parts of this length, until the tenant has spent what it may do at once. */
const BURST_SECONDS = 20;
const MAX_BURST_PARTS = 15;
const IS_SPENT = "select count(*) from admin.tenant_budget where spent_until > now() - interval '20 s'";
/** A call that is turned away, as after a stall, counts as this slow. */
const REJECTED_MS = 10_000;
const MAX_P99_RATIO = 2;
const MAX_MB_PER_MINUTE = 5;

/** Runs both periods on an installation of its own, and returns their figures. */
export async function tortureTenant({
  seconds,
  events,
  say,
}: NoisyTenantOptions): Promise<{ readonly isWell: boolean }> {
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  await using hanging = await startReceiver();
  await using weir = await install(await currentVersion(), broker);
  const baseUrl = `http://127.0.0.1:${weir.port}`;
  const clientsOf = (tenant: string) =>
    createTenantClients({ baseUrl, token: () => Promise.resolve(weir.token) }, tenant);
  const [neighbour, { token }] = [await clientsOf("neighbour"), await clientsOf("noisy")];
  const since = Date.now();
  await weir.clients.eventTypes.updateEventType({ eventType: { name: `eventTypes/${TYPE}`, public: true } });
  await neighbour.subscriptions.createSubscription({
    subscriptionId: "hook",
    subscription: webhookTo(receiver.url("timed")),
  });
  for (let stored = 0; stored < STOCK; stored += 100) {
    const batch = Array.from({ length: 100 }, () => noisyEvent("stock"));
    await weir.clients.ingest.batchCreateEvents({ events: batch, waitFor: Stage.STORED });
  }
  const paused = await queueBacklog(weir, hanging.url("slow"), events);

  const measure = async (name: string, length: number) => {
    const figures = await measurePeriod(weir, neighbour, receiver, length);
    say(`${name}: ${JSON.stringify(figures)}`);
    return figures;
  };
  await measure("warm-up", WARM_UP_SECONDS);
  const quiet = await measure("quiet", seconds);
  for (const [at, name] of paused.entries()) {
    const filter = scanningFilter(`waiting-${at}`);
    await weir.clients.subscriptions.updateSubscription({ subscription: { name, filter } });
    await weir.clients.subscriptions.resumeSubscription({ name });
  }
  await using tenant = await startClient("noisy-tenant/tenant-task.ts", {
    baseUrl,
    token,
    since,
  } satisfies TenantOptions);
  const burst = await measure("burst", BURST_SECONDS);
  for (let part = 1; part < MAX_BURST_PARTS && (await weir.count(IS_SPENT)) === 0; part++)
    await measure("burst", BURST_SECONDS);
  const noisy = await measure("noisy", seconds);
  const outcomes = await tenant.ask();

  const callRatio = round(noisy.callMs.p99 / quiet.callMs.p99);
  const deliveryRatio = round(noisy.deliveryMs.p99 / quiet.deliveryMs.p99);
  const addedMbPerMinute = round(noisy.mbPerMinute - quiet.mbPerMinute);
  const isWell = Math.max(callRatio, deliveryRatio) <= MAX_P99_RATIO && addedMbPerMinute < MAX_MB_PER_MINUTE;
  const report = { isWell, callRatio, deliveryRatio, addedMbPerMinute, quiet, burst, noisy, outcomes };
  return report;
}

function webhookTo(url: string) {
  return { destination: { case: "webhook", value: { url } } } as const;
}

function noisyEvent(subject: string, data: object = {}) {
  const extensions = { tenant: "noisy" };
  return cloudEvent({
    id: randomUUID(),
    source: "/noisy",
    type: TYPE,
    subject,
    time: new Date(),
    extensions,
    data,
  });
}

// The copies differ only in their hash, so they are all deliveries of the one stored event.
const COPY_DELIVERIES = (copies: number): string => `
insert into delivery.delivery (subscription, source, event_id, event_type, occurred_at, event_hash, data_size)
select subscription, source, event_id, event_type, occurred_at, gen_random_uuid(), data_size
from delivery.delivery, generate_series(2, ${copies})`;

/** Creates the noisy tenant's paused webhooks with this many waiting deliveries in all, and returns their names. */
async function queueBacklog(weir: Installation, url: string, waiting: number): Promise<readonly string[]> {
  const { subscriptions, ingest } = weir.clients;
  const names = Array.from({ length: HANGING }, (_, at) => `tenants/noisy/subscriptions/hanging-${at}`);
  for (const [at, name] of names.entries()) {
    const subscription = { ...webhookTo(url), filter: 'subject = "waiting"' };
    await subscriptions.createSubscription({
      parent: "tenants/noisy",
      subscriptionId: `hanging-${at}`,
      subscription,
    });
    await subscriptions.pauseSubscription({ name });
  }
  await ingest.createEvent({ event: noisyEvent("waiting"), waitFor: Stage.STORED });
  for (const statement of [COPY_DELIVERIES(Math.ceil(waiting / HANGING)), "vacuum analyze", "checkpoint"])
    await queryOnce(weir.databaseUrl, statement);
  return names;
}

async function measurePeriod(weir: Installation, neighbour: Clients, receiver: Receiver, seconds: number) {
  const size = () => weir.count("select pg_database_size(current_database())");
  const [bytes, cpu, began] = [await size(), weir.cpuSeconds(), performance.now()];
  // 10 kB.
  const data = { v: Array.from({ length: 5_000 }, (_, at) => at % 10) };
  const [deliveries, calls] = await Promise.all([
    latencies(weir, receiver, seconds, { type: TYPE, extensions: { tenant: "neighbour" } }),
    atRate(CALLS_PER_SECOND, seconds, () =>
      neighbour.subscriptions.getSubscription({ name: "subscriptions/hook" }),
    ),
    atRate(LARGE_EVENTS_PER_SECOND, seconds, () =>
      weir.clients.ingest.createEvent({ event: noisyEvent("large", data) }),
    ),
  ]);
  const elapsed = (performance.now() - began) / 1_000;
  const spread = (times: readonly number[]) => ({
    p50: round(percentile(times, 0.5)),
    p99: round(percentile(times, 0.99)),
  });
  return {
    callMs: spread(calls),
    deliveryMs: spread(deliveries),
    mbPerMinute: round((((await size()) - bytes) / 1e6) * (60 / elapsed)),
    cores: Object.fromEntries(
      Object.entries(cpuSince(weir, cpu)).map(([name, used]) => [name, round(used / elapsed)]),
    ),
  };
}

/** Makes calls on a schedule, and returns their times from when each was due, so that a stall counts for all it delays. */
function atRate(perSecond: number, seconds: number, call: () => Promise<unknown>): Promise<number[]> {
  const began = performance.now();
  const calls = Array.from({ length: perSecond * seconds }, async (_, index) => {
    const due = began + (index * 1_000) / perSecond;
    await sleep(Math.max(0, due - performance.now()));
    try {
      await call();
    } catch (error) {
      if (weirErrorOf(error)?.retryAfterMs === undefined) throw error;
      return REJECTED_MS;
    }
    return performance.now() - due;
  });
  return Promise.all(calls);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
