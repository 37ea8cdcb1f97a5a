import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { weirErrorOf } from "../../sdk/index.ts";
import { createCustomerWebhooks, SECRET_KEY } from "../../test/support/deliveries/customers.ts";
import { queryOnce } from "../../test/support/postgres/query.ts";
import { TYPES } from "../persist/events.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { describeLoad, describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { currentVersion } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { describeDrain, type Drain, drainBacklog, rateOf } from "./backlog.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// `npm run bench -- tenants`: an installation in which 100,000 tenants have a webhook each, beside one in which 100 do. The
// parts "rate" and "idle" compare the two.

const [FEW, MANY] = [100, 100_000];
const EDITS_PER_SECOND = 10;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "3" },
      events: { type: "string", default: "15000" },
      seconds: { type: "string", default: "60" },
    },
  });
  const parts = choose(values.only, ["idle", "rate"]);
  const seconds = positive(values, "seconds");
  process.stdout.write(`Events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  await using few = await installTenants(broker, receiver, FEW);
  await using many = await installTenants(broker, receiver, MANY);
  if (parts.includes("idle")) await compareIdle(few, many, seconds);
  if (parts.includes("rate"))
    await compareRates(few, many, receiver, positive(values, "rounds"), positive(values, "events"));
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
    const edit = clients.subscriptions.updateSubscription({ subscription });
    // A saturated machine can turn some away, and they load it all the same.
    edits.push(
      edit.catch((error: unknown) => {
        if (weirErrorOf(error)?.retryAfterMs === undefined) throw error;
        process.stderr.write("An edit was turned away.\n");
      }),
    );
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
