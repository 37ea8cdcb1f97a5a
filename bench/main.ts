// `npm run bench -- NAME`: runs one benchmark. Benchmarks print ratios and assert nothing, because results on a shared
// machine vary too much.

/** Each benchmark's `run` receives the arguments that follow its name. */
const BENCHES: Readonly<Record<string, () => Promise<{ run(args: readonly string[]): Promise<void> }>>> = {
  "after-load": () => import("./search/after-load.ts"),
  cancel: () => import("./deliveries/cancel.ts"),
  "catch-up": () => import("./deliveries/catch-up.ts"),
  chain: () => import("./search/chain.ts"),
  consume: () => import("./deliveries/consume.ts"),
  deliver: () => import("./deliveries/run.ts"),
  endpoints: () => import("./deliveries/endpoints.ts"),
  handlers: () => import("./deliveries/handlers.ts"),
  hop: () => import("./hop/run.ts"),
  indices: () => import("./search/indices.ts"),
  ingest: () => import("./ingest/run.ts"),
  latency: () => import("./pipeline/latency.ts"),
  log: () => import("./pipeline/log.ts"),
  outbox: () => import("./outbox/run.ts"),
  persist: () => import("./persist/run.ts"),
  pipeline: () => import("./pipeline/run.ts"),
  expectations: () => import("./deliveries/expectations.ts"),
  scheduled: () => import("./deliveries/scheduled.ts"),
  search: () => import("./search/run.ts"),
  serve: () => import("./pipeline/serve.ts"),
  single: () => import("./pipeline/single.ts"),
  small: () => import("./pipeline/small.ts"),
  status: () => import("./deliveries/status.ts"),
  store: () => import("./pipeline/store.ts"),
  summary: () => import("./deliveries/summary.ts"),
  tail: () => import("./tail/run.ts"),
  tenants: () => import("./deliveries/tenants.ts"),
  verify: () => import("./deliveries/verify.ts"),
  wal: () => import("./pipeline/wal.ts"),
  week: () => import("./search/week.ts"),
};

const [name = "", ...args] = process.argv.slice(2);
const bench = Object.hasOwn(BENCHES, name) ? BENCHES[name] : undefined;
if (bench === undefined) {
  process.stderr.write(`Usage: npm run bench -- NAME. Choose from ${Object.keys(BENCHES).join(", ")}.\n`);
  process.exitCode = 2;
} else await (await bench()).run(args);
// Exit explicitly, in case a library left a timer or socket open.
process.exit();
