import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { cloudEvent } from "../../sdk/index.ts";
import { createCustomerWebhooks, SECRET_KEY } from "../../test/deliveries/customers.ts";
import { queryOnce } from "../../test/faults/query.ts";
import { TYPES } from "../persist/events.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { describeLoad, describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { percentile } from "../support/statistics.ts";
import { currentVersion } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { describeDrain, type Drain, drainBacklog, rateOf } from "./backlog.ts";
import { describeAges, latencies } from "./isolation.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// `npm run bench -- tenants`: an installation in which 100,000 tenants have a webhook each, beside one in which 100 do. The
// parts "rate" and "idle" compare the two. "neighbour" measures one tenant's latency beside another's hanging endpoints.

const [FEW, MANY] = [100, 100_000];
const EDITS_PER_SECOND = 10;
const HANGING = 20;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "3" },
      events: { type: "string", default: "15000" },
      seconds: { type: "string", default: "60" },
      waiting: { type: "string", default: "1000000" },
    },
  });
  const parts = choose(values.only, ["idle", "rate", "neighbour"]);
  const seconds = positive(values, "seconds");
  process.stdout.write(`Events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  await using few = await installTenants(broker, receiver, FEW);
  if (parts.includes("idle") || parts.includes("rate")) {
    await using many = await installTenants(broker, receiver, MANY);
    if (parts.includes("idle")) await compareIdle(few, many, seconds);
    if (parts.includes("rate"))
      await compareRates(few, many, receiver, positive(values, "rounds"), positive(values, "events"));
  }
  if (parts.includes("neighbour"))
    await compareNeighbour(few, receiver, positive(values, "waiting"), seconds);
}

async function installTenants(broker: BenchBroker, receiver: Receiver, count: number): Promise<Installation> {
  const weir = await install(await currentVersion(), broker, { WEIR_SECRET_KEYS: SECRET_KEY });
  for (const type of TYPES)
    await weir.clients.eventTypes.updateEventType({
      eventType: { name: `eventTypes/${type}`, public: true },
    });
  await createCustomerWebhooks(weir, { prefix: "t", count, areTenants: true, url: receiver.url("fast") });
  await queryOnce(weir.databaseUrl, "vacuum analyze");
  return weir;
}

async function compareIdle(few: Installation, many: Installation, seconds: number): Promise<void> {
  await sleep(5_000);
  const before = [few.cpuSeconds(), many.cpuSeconds()];
  await sleep(seconds * 1_000);
  const [ofFew = 0, ofMany = 0] = [few, many].map((weir, at) => {
    const { server = 0, workers = 0, postgres = 0 } = cpuSince(weir, before[at]!);
    return (100 * (server + workers + postgres)) / seconds;
  });
  printAtMost("idle CPU of the server, the workers and PostgreSQL", ofMany, ofFew, "% of a core");
}

async function compareRates(
  few: Installation,
  many: Installation,
  receiver: Receiver,
  rounds: number,
  events: number,
): Promise<void> {
  // It runs on from round to round, so that no round finds the leases of the last.
  let next = 0;
  const drain = (weir: Installation, tenants: number): Promise<Drain> =>
    drainBacklog(weir, receiver, events, () => ["tenant", `t-${(next++ * 7_919) % tenants}`]);
  const results = await alternate(rounds, {
    few: () => drain(few, FEW),
    many: () => drain(many, FEW),
    edited: () => whileEditing(many, () => drain(many, FEW)),
  });
  const print = (what: string, drains: readonly Drain[], baseline = results.few): void => {
    const ratio = ratiosOf(drains.map(rateOf), baseline.map(rateOf));
    printRow({
      what: `storing and delivering with 100,000 tenants compared with ${FEW}: ${what}`,
      measured: describeRates(drains.map(rateOf), "deliveries"),
      baseline: describeRates(baseline.map(rateOf), "deliveries"),
      ratio: describeRatio(ratio),
      target: "≥ 80 %",
      isMet: ratio.median >= 0.8,
      notes: [describeDrain(drains.at(-1)!), `baseline: ${describeDrain(baseline.at(-1)!)}`],
    });
  };
  print(`the events are of ${FEW} tenants`, results.many);
  print(`the same, during ${EDITS_PER_SECOND} edits a second`, results.edited);
  const printMemory = (what: string): void =>
    printAtMost(
      `the workers' peak memory${what}`,
      peakMebibytes(many.workers.pid),
      peakMebibytes(few.workers.pid),
      "MiB",
    );
  printMemory("");
  const spread = await alternate(rounds, { few: () => drain(few, FEW), many: () => drain(many, MANY) });
  print("each event is of another tenant", spread.many, spread.few);
  printMemory(", after that");
}

/** Changes the filters of tenants, busy and idle ones in turn, for as long as the work takes. */
async function whileEditing<T>({ clients }: Installation, work: () => Promise<T>): Promise<T> {
  const edits: Promise<unknown>[] = [];
  const timer = setInterval(() => {
    const tenant = edits.length % 2 === 0 ? edits.length % FEW : (edits.length * 7_919) % MANY;
    const subscription = {
      name: `tenants/t-${tenant}/subscriptions/hook`,
      filter: `type = "com.acme.order.*" id != "${Date.now()}"`,
    };
    edits.push(clients.subscriptions.updateSubscription({ subscription }));
  }, 1_000 / EDITS_PER_SECOND);
  const result = await work().finally(() => clearInterval(timer));
  await Promise.all(edits);
  return result;
}

function printAtMost(what: string, ofMany: number, ofFew: number, unit: string): void {
  printRow({
    what: `${what}, with 100,000 tenants compared with ${FEW}`,
    measured: `${ofMany.toFixed(1)} ${unit}`,
    baseline: `${ofFew.toFixed(1)} ${unit}`,
    ratio: `${(ofMany / ofFew).toFixed(2)}×`,
    target: "≤ 1.5×",
    isMet: ofMany <= 1.5 * ofFew,
  });
}

// The copies differ only in their hash, so they are all deliveries of the one stored event.
const COPY_DELIVERIES = (copies: number): string => `
insert into delivery.delivery (subscription, source, event_id, event_type, occurred_at, event_hash, data_size)
select subscription, source, event_id, event_type, occurred_at, gen_random_uuid(), data_size
from delivery.delivery, generate_series(2, ${copies}) where event_id = 'waiting'`;

async function compareNeighbour(
  weir: Installation,
  receiver: Receiver,
  waiting: number,
  seconds: number,
): Promise<void> {
  const { subscriptions, ingest } = weir.clients;
  await using hanging = await startReceiver();
  const create = async (tenant: string, subscriptionId: string, url: string): Promise<string> => {
    const subscription = { destination: { case: "webhook", value: { url } } } as const;
    const parent = `tenants/${tenant}`;
    return (await subscriptions.createSubscription({ parent, subscriptionId, subscription })).subscription!
      .name;
  };
  await create("quiet", "hook", receiver.url("timed"));
  const names: string[] = [];
  for (let at = 0; at < HANGING; at++) names.push(await create("noisy", `hook-${at}`, hanging.url("slow")));
  for (const name of names) await subscriptions.pauseSubscription({ name });
  const type = TYPES[0]!;
  const event = cloudEvent({
    id: "waiting",
    source: "/noisy",
    type,
    extensions: { tenant: "noisy" },
    time: new Date(),
  });
  await ingest.createEvent({ event, waitFor: Stage.STORED });
  await queryOnce(weir.databaseUrl, COPY_DELIVERIES(Math.ceil(waiting / HANGING)));
  for (const statement of ["vacuum analyze", "checkpoint"]) await queryOnce(weir.databaseUrl, statement);

  const measure = (length: number) =>
    latencies(weir, receiver, length, { type, extensions: { tenant: "quiet" } });
  await measure(5);
  const alone = await measure(seconds);
  const resuming = Promise.all(names.map((name) => subscriptions.resumeSubscription({ name })));
  const [beside] = await Promise.all([measure(seconds), resuming]);
  const ratio = percentile(beside, 0.99) / percentile(alone, 0.99);
  printRow({
    what: `a tenant beside one with ${HANGING} ten-second endpoints and ${waiting.toLocaleString("en")} waiting deliveries`,
    measured: describeAges(beside),
    baseline: `${describeAges(alone)}: while those are paused`,
    ratio: `${ratio.toFixed(2)}× the p99`,
    target: "≤ 2×",
    isMet: ratio <= 2,
  });
}
