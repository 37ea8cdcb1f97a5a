import { readMetrics } from "../../test/support/metrics.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { type Clients, createClients } from "../../test/support/server/clients.ts";
import { END } from "../search/events.ts";
import { type SearchServer, startSearchServer } from "../search/server.ts";
import { type SearchStore } from "../search/store.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { printRow } from "../support/report.ts";
import { aggregate } from "./questions.ts";
import { REQUEST_TYPE, TENANTS } from "./request-events.ts";

// Runs the largest aggregations on one `weir serve` whose cache is full: each alone, and then as many at once as it admits.

type Request = Parameters<typeof aggregate>[1];

/** The memory that `weir serve` must stay within. */
export const MAX_MEBIBYTES = 512;
/** Node.js chooses this heap by itself in a container of that size. */
export const HEAP_OPTION = "--max-old-space-size=256";
const MAX_BLOCKED_MS = 20;
/** The defaults of WEIR_SEARCH_EXPORTS and of a tenant's `searches`. */
const CALLS = { operator: 4, tenant: 3 };

const BY_DEVICE = { groupBy: ["subject"], limit: 100_000 };
const LARGEST: Readonly<Record<string, Request>> = {
  "the top ten of 100,000 devices by p95": {
    ...BY_DEVICE,
    percentileOf: "data.ms",
    orderBy: "p95 desc",
    limit: 10,
  },
  "the latest events, sums and percentiles of 100,000 devices": {
    ...BY_DEVICE,
    sum: "data.bytesOut",
    percentileOf: "data.ms",
    latest: true,
  },
  "percentiles and a distinct count of a million different values": {
    groupBy: ["data.route"],
    percentileOf: "data.seconds",
    distinct: "data.trace",
  },
  "sums and percentiles of 100,000 devices and a million different values": {
    ...BY_DEVICE,
    sum: "data.bytesOut",
    max: "data.bytesIn",
    percentileOf: "data.seconds",
    latest: true,
    limit: 1_000,
  },
  "the latest events and sums of 10,000 minutes, without a limit": {
    filter: `time >= "${new Date(END - 10_000 * 60_000).toISOString()}"`,
    groupBy: ["minute"],
    sum: "data.bytesIn",
    latest: true,
  },
};
/** Together, their columns exceed the cache. */
const FILLING: readonly Request[] = [
  { groupBy: ["day"], sum: "data.bytesIn", max: "data.bytesOut", min: "data.seconds", distinct: "data.user" },
  { distinct: "data.trace" },
  { distinct: "subject", latest: true },
];

/** Prints each call's time and its longest block of the event loop, and then the peak memory. */
export async function measureLargest(store: SearchStore): Promise<void> {
  await using server = await startSearchServer(store, {
    program: "serve",
    env: { NODE_OPTIONS: process.env["NODE_OPTIONS"] ?? HEAP_OPTION },
  });
  const operator = createClients(server.baseUrl, server.token);
  const tenants = await createTenants(server, operator);
  for (const request of FILLING) await aggregate(server.client, request);
  say(`${Math.round(peakMebibytes(server.pid))} MiB after filling the cache\n`);

  for (const [what, request] of Object.entries(LARGEST)) {
    await takeLongestBlock(server);
    const began = performance.now();
    const outcome = await outcomeOf(operator, request);
    const ms = performance.now() - began;
    const blocked = await takeLongestBlock(server);
    printRow({
      what,
      measured: `${outcome} in ${Math.round(ms)} ms`,
      ratio: `the event loop's longest delay was ${Math.round(blocked)} ms`,
      target: `about ${MAX_BLOCKED_MS} ms`,
      isMet: outcome === "answered" && blocked <= 1.5 * MAX_BLOCKED_MS,
      notes: [`peak memory so far: ${Math.round(peakMebibytes(server.pid))} MiB`],
    });
  }

  const crowds = {
    operators: Array.from({ length: CALLS.operator }, () => operator),
    tenants: tenants.flatMap((tenant) => Array.from({ length: CALLS.tenant }, () => tenant)),
  };
  for (const [who, callers] of Object.entries(crowds))
    for (const [what, request] of Object.entries(LARGEST)) {
      const outcomes = await Promise.all(callers.map((caller) => outcomeOf(caller, request)));
      const counts = [...Map.groupBy(outcomes, String)].map(([outcome, all]) => `${all.length} ${outcome}`);
      say(
        `${Math.round(peakMebibytes(server.pid))} MiB after ${who} asked for ${what}: ${counts.join(", ")}`,
      );
    }
  const peak = peakMebibytes(server.pid);
  printRow({
    what: "the peak memory of weir serve, with a full cache and as many of those calls as it admits",
    measured: `${Math.round(peak)} MiB`,
    ratio: `${(peak / MAX_MEBIBYTES).toFixed(2)} of the target`,
    target: `≤ ${MAX_MEBIBYTES} MiB`,
    isMet: peak <= MAX_MEBIBYTES,
  });
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function createTenants({ baseUrl }: SearchServer, operator: Clients): Promise<Clients[]> {
  const eventType = { name: `eventTypes/${REQUEST_TYPE}`, public: true };
  await operator.eventTypes.updateEventType({ eventType, updateMask: { paths: ["public"] } });
  const tenants: Clients[] = [];
  while (tenants.length < TENANTS) {
    const { secret } = await operator.tenants.createTenantToken({ parent: `tenants/t${tenants.length}` });
    tenants.push(createClients(baseUrl, secret));
  }
  return tenants;
}

/** "answered", or the reason of a failure. */
async function outcomeOf({ search }: Clients, request: Request): Promise<string> {
  try {
    await aggregate(search, request);
    return "answered";
  } catch (error) {
    return weirErrorOf(error)?.reason ?? String(error);
  }
}

/** The longest delay of the server's event loop since the last call, in milliseconds. */
async function takeLongestBlock({ baseUrl, token }: SearchServer): Promise<number> {
  const page = await readMetrics(baseUrl, token);
  return 1_000 * Number(/^nodejs_eventloop_delay\{statistic="max"\} (\S+)/m.exec(page)![1]);
}
