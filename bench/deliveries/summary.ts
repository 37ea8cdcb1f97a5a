import { parseArgs } from "node:util";

import { DeliveryGrouping } from "#gen/weir/v1/delivery_pb.ts";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { describeSpread, printRow } from "../support/report.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { currentVersion, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import { createBacklogs } from "./consumers.ts";

// `npm run bench -- summary`: times the summaries of 100,000 deliveries, and compares pulls with those of a release that does
// not keep who made them.

const DELIVERIES = 100_000;
const PULLS_PER_TURN = 100;
const PULL_SIZE = 10;

// No two errors are equal, which is the worst case for grouping them.
const FAIL = `
with failed as (
  insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, state, failure_reason,
    attempt_count, created_at, due_at, finished_at)
  select key, '/bench', n, time, gen_random_uuid(), 600, 'FAILED', 'RETRIES_EXHAUSTED', 2, time, null, time
  from delivery.subscription, generate_series(1, ${DELIVERIES}) as n, lateral (select now() - interval '1 h' + n * interval '1 ms' as time) as times
  returning id, finished_at)
insert into delivery.attempt (delivery, time, duration_ms, probe, outcome, error, consumer, consumer_version, principal)
select id, finished_at - attempt * interval '1 s', 5, false, 'RETRYABLE',
  format('Error: %s of order %s was not found after %s ms', (array['Customer', 'Product', 'Price'])[id % 3 + 1], gen_random_uuid(), id),
  'billing-' || id % 8, 'v' || id % 2, 'apiKeys/billing'
from failed, generate_series(1, 2) as attempt`;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      only: { type: "string" },
      rounds: { type: "string", default: "20" },
    },
  });
  const parts = choose(values.only, ["summaries", "pulls"]);
  if (parts.includes("summaries")) await timeSummaries();
  if (parts.includes("pulls")) await comparePulls(values.against, positive(values, "rounds"));
}

async function timeSummaries(): Promise<void> {
  await using weir = await install(
    await currentVersion(),
    undefined,
    { WEIR_WORKER_ROLES: "persist" },
    { serve: true },
  );
  const { subscriptions, deliveries } = weir.clients;
  await subscriptions.createSubscription({
    subscriptionId: "failing",
    subscription: { destination: { case: "pull", value: {} } },
  });
  await weir.query(FAIL);
  await weir.query("vacuum analyze");
  const summarize = (by: DeliveryGrouping) => () =>
    timed(1, async () => {
      const { groups } = await deliveries.summarizeDeliveries({ subscription: "subscriptions/failing", by });
      const counted = groups.reduce((sum, { count }) => sum + count, 0);
      if (counted !== DELIVERIES) throw new Error(`The summary counted ${counted} deliveries.`);
    });
  const results = await alternate(5, {
    error: summarize(DeliveryGrouping.ERROR),
    consumer: summarize(DeliveryGrouping.CONSUMER),
    version: summarize(DeliveryGrouping.VERSION),
  });
  for (const [by, times] of Object.entries(results)) {
    const spread = spreadOf(times);
    printRow({
      what: `a summary of ${DELIVERIES.toLocaleString("en")} deliveries by ${by}`,
      measured: `${describeSpread(spread)} ms`,
      ratio: `${(spread.median / 1_000).toFixed(2)} s`,
      target: "< 1 s",
      isMet: spread.median < 1_000,
    });
  }
}

async function comparePulls(against: string, rounds: number): Promise<void> {
  using checkout = await checkOutReleased(against);
  // Without the other roles, nothing runs in the background of a turn.
  const settings = { WEIR_WORKER_ROLES: "persist" };
  await using ours = await install(await currentVersion(), undefined, settings, { serve: true });
  await using theirs = await install(await versionAt(checkout.root), undefined, settings, { serve: true });
  const backlog = (rounds + 1) * PULLS_PER_TURN * PULL_SIZE;
  for (const weir of [ours, theirs])
    await createBacklogs(weir, [{ subscription: "pulled", backlog, handlerMs: 0, options: {} }]);
  const results = await alternate(rounds, { ours: turnsOf(ours), theirs: turnsOf(theirs) });
  const what = `a pull of ${PULL_SIZE} deliveries that acknowledges the last`;
  const common = { target: { atMost: 1.03 }, whose: `at ${against}` };
  const times = (turns: readonly Turn[]): number[] => turns.map(({ micros }) => micros);
  printRatio({ ...common, what, unit: "µs", ours: times(results.ours), theirs: times(results.theirs) });
  // The kernel counts CPU time in ticks, which are too coarse for one turn.
  const cpu = (turns: readonly Turn[]): number[] => [
    turns.reduce((sum, { cpuMicros }) => sum + cpuMicros, 0) / turns.length,
  ];
  printRatio({
    ...common,
    what: "its CPU time in Weir and PostgreSQL",
    unit: "µs",
    ours: cpu(results.ours),
    theirs: cpu(results.theirs),
  });
}

/** What each pull of a turn cost. */
type Turn = Readonly<Record<"micros" | "cpuMicros", number>>;

/** Returns a function that takes a turn. */
function turnsOf(weir: Installation): () => Promise<Turn> {
  const request = {
    subscription: "subscriptions/pulled",
    consumer: "billing-7d9f8b6c5d-x2x7k:1",
    consumerVersion: "3f2a9c1",
    maxCount: PULL_SIZE,
  };
  let ackIds: string[] = [];
  return async () => {
    const before = weir.cpuSeconds();
    const ms = await timed(PULLS_PER_TURN, async () => {
      const { deliveries } = await weir.clients.deliveries.pullDeliveries({ ...request, ackIds });
      if (deliveries.length < PULL_SIZE) throw new Error("The backlog ran out.");
      ackIds = deliveries.map(({ ackId }) => ackId);
    });
    const cpuSeconds = Object.values(cpuSince(weir, before)).reduce((sum, each) => sum + each);
    return { micros: (ms * 1_000) / PULLS_PER_TURN, cpuMicros: (cpuSeconds * 1e6) / PULLS_PER_TURN };
  };
}
