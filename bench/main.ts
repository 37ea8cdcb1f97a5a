// `npm run bench -- NAME`: runs one benchmark. Benchmarks print ratios and assert nothing, because results on a shared
// machine vary too much.
import "#runtime/versions/temporal.mjs";

interface Benchmark {
  readonly name: string;
  readonly measures: string;
  /** The module's `run` receives the arguments that follow the benchmark's name. */
  readonly load: () => Promise<{ run(args: readonly string[]): Promise<void> }>;
}

const COMPARED_WITH_RELEASE: readonly Benchmark[] = [
  {
    name: "after-load",
    measures: "Searches, delivery latency and memory right after storing a million events",
    load: () => import("./search/after-load.ts"),
  },
  {
    name: "aggregate",
    measures: "Sums of a million events beside plain SQL, and what their columns cost storing",
    load: () => import("./aggregate/run.ts"),
  },
  {
    name: "consume",
    measures: "How fast the SDK drains pull subscriptions",
    load: () => import("./deliveries/consume.ts"),
  },
  {
    name: "endpoints",
    measures: "Storing and delivering a backlog to 1, 100 and 4,000 webhooks",
    load: () => import("./deliveries/endpoints.ts"),
  },
  {
    name: "handlers",
    measures: "The rate of consume with even, uneven and empty handlers, and with an ordered key",
    load: () => import("./deliveries/handlers.ts"),
  },
  {
    name: "hop",
    measures: "The time from one service's publish or commit to the next service's handler",
    load: () => import("./hop/run.ts"),
  },
  {
    name: "inbox",
    measures: "How fast the SDKs drain a backlog through the inbox, singly and in batches",
    load: () => import("./deliveries/inbox.ts"),
  },
  {
    name: "latency",
    measures: "The time from sending an event to receiving its webhook, at one rate",
    load: () => import("./pipeline/latency.ts"),
  },
  {
    name: "pipeline",
    measures: "The highest rates of ingest and storing, with their CPU time and memory",
    load: () => import("./pipeline/run.ts"),
  },
  {
    name: "publish",
    measures: "The rate of the SDK's publish with schemas and ids, and its latency with ids",
    load: () => import("./publish/run.ts"),
  },
  {
    name: "rates",
    measures: "Latency and CPU time between services from 20 events a second up, and the highest rate",
    load: () => import("./hop/rates.ts"),
  },
  {
    name: "small",
    measures: "Latency, CPU time, idle work and disk space at low rates",
    load: () => import("./pipeline/small.ts"),
  },
  {
    name: "status",
    measures: "The time that the status checks of subscriptions take",
    load: () => import("./deliveries/status.ts"),
  },
  {
    name: "store",
    measures: "The rate of storing, and the time of searches afterwards",
    load: () => import("./pipeline/store.ts"),
  },
  {
    name: "sustained",
    measures: "Throughput, searches, latency and memory under a load that does not let up",
    load: () => import("./pipeline/sustained.ts"),
  },
  {
    name: "week",
    measures: "Searches and summaries over a week of a million events",
    load: () => import("./search/week.ts"),
  },
];

const THIS_CHECKOUT_ONLY: readonly Benchmark[] = [
  {
    name: "deliver",
    measures: "What backlogs, slow neighbours, long-running transactions and table partitions cost delivery",
    load: () => import("./deliveries/run.ts"),
  },
  {
    name: "growth",
    measures: "Work that could grow faster than its input, at two sizes and beside a plain counterpart",
    load: () => import("./growth/run.ts"),
  },
  {
    name: "hot-keys",
    measures: "Coalescing and expiring the backlog of one key, with and without an order",
    load: () => import("./deliveries/hot-keys.ts"),
  },
  {
    name: "ingest",
    measures: "The rate, latency and CPU time of each way to send events",
    load: () => import("./ingest/run.ts"),
  },
  {
    name: "large",
    measures: "The console's calls, searches, statistics, the audit and erasures in a store of any size",
    load: () => import("./search/large.ts"),
  },
  {
    name: "log",
    measures: "The event log in PostgreSQL compared with Kafka",
    load: () => import("./pipeline/log.ts"),
  },
  {
    name: "outbox",
    measures: "The cost of recording an event, and the rate and latency of relays",
    load: () => import("./outbox/run.ts"),
  },
  {
    name: "scheduled",
    measures: "What a million scheduled deliveries cost the other deliveries",
    load: () => import("./deliveries/scheduled.ts"),
  },
  {
    name: "search",
    measures: "Each kind of search among a million events of 90 days",
    load: () => import("./search/run.ts"),
  },
  { name: "serve", measures: "The peak memory of weir serve", load: () => import("./pipeline/serve.ts") },
  {
    name: "short",
    measures: "What a short retention costs storing and searches, and the pauses while a day expires",
    load: () => import("./short-retention/run.ts"),
  },
  {
    name: "single",
    measures: "The highest rate of weir serve with one event in each request",
    load: () => import("./pipeline/single.ts"),
  },
  {
    name: "tail",
    measures: "The latency and rate of tails, and the cost of idle tails",
    load: () => import("./tail/run.ts"),
  },
  {
    name: "tenants",
    measures: "An installation with 100,000 tenants compared with 100 tenants",
    load: () => import("./deliveries/tenants.ts"),
  },
  {
    name: "terms",
    measures: "The size of the term index after ten million events at full speed",
    load: () => import("./pipeline/terms.ts"),
  },
  {
    name: "wal",
    measures: "The write-ahead log that PostgreSQL writes for each event",
    load: () => import("./pipeline/wal.ts"),
  },
];

function list(benchmarks: readonly Benchmark[]): string {
  return benchmarks.map(({ name, measures }) => `  ${name.padEnd(12)}${measures}`).join("\n");
}

const USAGE = `Usage: npm run bench -- NAME [OPTIONS]

These benchmarks compare this checkout with the latest release, or with --against COMMIT:
${list(COMPARED_WITH_RELEASE)}

These benchmarks measure only this checkout:
${list(THIS_CHECKOUT_ONLY)}

bench/README.md describes their methods and options.
`;

const [chosen = "--help", ...args] = process.argv.slice(2);
const benchmark = [...COMPARED_WITH_RELEASE, ...THIS_CHECKOUT_ONLY].find(({ name }) => name === chosen);
if (benchmark !== undefined) await (await benchmark.load()).run(args);
else if (chosen === "--help") process.stdout.write(USAGE);
else {
  process.stderr.write(`There is no benchmark named "${chosen}".\n\n${USAGE}`);
  process.exitCode = 2;
}
// Exit explicitly, in case a library left a timer or socket open.
process.exit();
