import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { createEventStore } from "#event-store/postgres/index.ts";
import { applyRetention, cancelDeleted, expirePullLeases } from "#postgres/deliveries/cleanup.ts";
import { sweepQueues } from "#postgres/deliveries/push/leases.ts";
import { readOverview } from "#postgres/deliveries/statistics.ts";
import { wakeQueues } from "#postgres/subscriptions/wakeups.ts";

import { checkSubscriptions } from "../../server/status/subscriptions.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { describeSpread } from "../support/report.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { currentVersion } from "../support/versions.ts";
import { EVENT_HASH, openBulkDatabase, storeEvents } from "./platform.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// `npm run bench -- scheduled`: two installations take turns, and one has a million scheduled deliveries. Half of them belong to
// the ordered pull subscription that is measured, and half to the webhook.

const PER_TURN = 1_000;
const MONTH_MS = 30 * 86_400_000;
const RETENTION = { expiryMs: MONTH_MS, deliveredMs: MONTH_MS, failedMs: MONTH_MS };
const [PULL, WEBHOOK] = ["subscriptions/pull", "subscriptions/webhook"];

// They were queued 40 days ago, so that only their schedule keeps them from expiring. Nothing reads their events.
const SCHEDULE = `
insert into delivery.delivery
  (subscription, source, event_id, occurred_at, event_hash, data_size, order_key, created_at, queued_at, due_at, not_before, age_from)
select key, '/later', n, queued, gen_random_uuid(), 600, case when ordered then -n end, queued, queued, due, due, due
from delivery.subscription, generate_series(1, $1::int / 2) as n,
  lateral (select now() - interval '40 d' + n * interval '1 ms' as queued, now() + interval '1 d' + n * interval '1 ms' as due) as times`;

const QUEUE = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, order_key)
select key, source, id, occurred_at, ${EVENT_HASH}, data_size, case when ordered then "offset" end
from events.event, (select key, ordered from delivery.subscription where 'subscriptions/' || id = $1) as subscription
where topic = 'bench' and "offset" / ${PER_TURN} = $2 returning subscription as key`;

const QUEUE_BEHIND = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, order_key, due_at, not_before)
select key, '/behind', n, now(), gen_random_uuid(), 600, 0, due, due
from delivery.subscription, generate_series(0, $1::int) as n, lateral (select case when n = 0 then now() + interval '1 d' end as due) as times
where ordered order by n`;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { scheduled: { type: "string", default: "1000000" }, rounds: { type: "string", default: "15" } },
  });
  const [scheduled, rounds] = [positive(values, "scheduled"), positive(values, "rounds")];
  await using stack = new AsyncDisposableStack();
  const receiver = stack.use(await startReceiver());
  const full = await start(stack, receiver, rounds, scheduled);
  const none = await start(stack, receiver, rounds, 0);
  for (const [what, ours] of Object.entries(full.timings)) {
    const results = await alternate(rounds, { ours, theirs: none.timings[what]! });
    printRatio({ what, unit: "ms", target: { atMost: 1.1 }, whose: "with none scheduled", ...results });
  }

  // These read the scheduled deliveries, so they have no target.
  const behind = Math.ceil(scheduled / 10);
  await none.fill(QUEUE_BEHIND, behind);
  // The status reads a backlog only to judge a failure, or to report a finding.
  await none.fail();
  const others = await alternate(3, {
    [`GetSubscription with ${scheduled / 2} scheduled`]: () => timed(1, full.get),
    [`GetSubscription with ${behind} of one key behind a postponed one`]: () => timed(1, none.get),
    "the status check with those, after a failure": () => timed(1, none.status),
    "the metrics with those": () => timed(1, none.metrics),
  });
  for (const [what, times] of Object.entries(others))
    process.stdout.write(`${what}: ${describeSpread(spreadOf(times))} ms\n`);
}

async function start(stack: AsyncDisposableStack, receiver: Receiver, rounds: number, scheduled: number) {
  const weir = stack.use(
    await install(
      await currentVersion(),
      undefined,
      { WEIR_WORKER_ROLES: "persist,deliver" },
      { serve: true },
    ),
  );
  const db = stack.use(openBulkDatabase(weir.databaseUrl));
  const store = createEventStore(db);
  const { signal } = new AbortController();
  const { subscriptions, deliveries } = weir.clients;
  const filter = 'source = "/nowhere"';
  await subscriptions.createSubscription({
    subscriptionId: "pull",
    subscription: { filter, ordered: true, destination: { case: "pull", value: {} } },
  });
  await subscriptions.createSubscription({
    subscriptionId: "webhook",
    subscription: { filter, destination: { case: "webhook", value: { url: receiver.url("fast") } } },
  });
  await storeEvents(db, (rounds + 1) * PER_TURN);
  await fill(SCHEDULE, scheduled);

  async function fill(statement: string, count: number): Promise<void> {
    if (count === 0) return;
    await db.pool.query(statement, [count]);
    await db.pool.query("vacuum analyze delivery.delivery");
    await db.pool.query("checkpoint");
  }

  const turns = { pull: 0, webhook: 0 };
  async function pull(): Promise<number> {
    await db.pool.query(QUEUE, [PULL, turns.pull++]);
    let [ackIds, count] = [[] as string[], 0];
    const ms = await timed(PER_TURN / 100 + 1, async () => {
      const pulled = await deliveries.pullDeliveries({ subscription: PULL, maxCount: 100, ackIds });
      ackIds = pulled.deliveries.map(({ ackId }) => ackId);
      count += ackIds.length;
    });
    if (count !== PER_TURN) throw new Error(`Pulled ${count} deliveries instead of ${PER_TURN}.`);
    return ms;
  }

  async function send(): Promise<number> {
    const { rows } = await db.pool.query<{ key: number }>(QUEUE, [WEBHOOK, turns.webhook++]);
    wakeQueues(db, [rows[0]!.key]);
    const { perSecond } = await receiver.arrivals(PER_TURN);
    // The worker records its last results before the other installation's turn.
    await sleep(100);
    return (1_000 * PER_TURN) / perSecond;
  }

  async function cleanUp(): Promise<void> {
    await expirePullLeases(db, store, signal);
    await cancelDeleted(db, signal);
    await applyRetention(db, store, RETENTION, signal);
  }

  // The other checks of the status would hide a difference.
  const status = () => checkSubscriptions(db, signal);
  const metrics = () => readOverview(db, signal);
  const timings: Record<string, () => Promise<number>> = {
    [`pulling ${PER_TURN} deliveries`]: pull,
    [`sending ${PER_TURN} webhooks`]: send,
    "100 sweeps": () => timed(100, () => sweepQueues(db, { workerId: "bench", leaseMs: 1_000 })),
    "5 passes of expiry and retention": () => timed(5, cleanUp),
    "20 status checks of the subscriptions": () => timed(20, status),
    "20 readings of the metrics": () => timed(20, metrics),
  };
  const fail = () => db.pool.query("update delivery.queue set failing_since = now()");
  return { timings, fill, fail, status, metrics, get: () => subscriptions.getSubscription({ name: PULL }) };
}
