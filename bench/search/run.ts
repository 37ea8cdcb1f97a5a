import { parseArgs } from "node:util";

import { type Database } from "#postgres/db/pool.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";

import { recordStatements } from "../../test/support/recorded-statements.ts";
import { cpuSeconds } from "../support/process-usage.ts";
import { describeLoad, printRow } from "../support/report.ts";
import { underLoad } from "./load.ts";
import { compareStores } from "./opensearch.ts";
import {
  runQuery,
  type PreparedQuery,
  createRandomInputs,
  inRounds,
  type Scenario,
  SCENARIOS,
  MEASURED_MS,
  type Prepared,
  prepare,
} from "./queries.ts";
import { measureScans } from "./scans.ts";
import { measureServer, startSearchServer } from "./server.ts";
import { openSearchStore, type SearchStore } from "./store.ts";
import { percentile } from "../support/statistics.ts";

// `npm run bench -- search`: measures search latency over a million events or more. Each scenario runs many queries of
// one kind with different values, each once for warm-up. Targets apply to the p95.
// `--scans` runs only the searches that no index serves (scans.ts), and `--opensearch` compares the stores (opensearch.ts).

/** A scenario's latency, in milliseconds. */
export interface Latency {
  readonly p50: number;
  readonly p95: number;
  readonly max: number;
}

/** The number of concurrent users. Each sends the next query as soon as the previous one returns. */
const USERS = 8;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rows: { type: "string", default: "1000000" },
      times: { type: "string", default: "200" },
      only: { type: "string", default: "" },
      scans: { type: "boolean", default: false },
      opensearch: { type: "boolean", default: false },
      explain: { type: "boolean", default: false },
      "under-load": { type: "boolean", default: false },
    },
  });
  const [rows, times] = [Number(values.rows), Number(values.times)];
  await using store = await openSearchStore(rows);
  if (values.scans) {
    await using server = await startSearchServer(store);
    return await measureScans(server, rows);
  }
  process.stdout.write(
    `${times} queries per scenario over ${rows.toLocaleString("en")} events, the newest 50 of each; load ${describeLoad()}; Node.js ${process.version}\n\n`,
  );
  await using db = openForSearch(store);
  if (values.opensearch) return await compareStores(db, { rows, times, only: values.only });
  const scenarios = SCENARIOS.filter(({ what }) => what.includes(values.only));
  const prepared = await prepare(createEventStore(db), scenarios, createRandomInputs(rows, 1), times);
  for (const [scenario, queries] of prepared) {
    if (values.explain) await explain(db, scenario, queries);
    else await report(db, scenario, queries);
  }
  if (values.explain) return;
  await measureConcurrentUsers(db, prepared);
  {
    await using server = await startSearchServer(store);
    await measureServer(server, prepared);
    if (values.only === "") await measureScans(server, rows);
  }
  if (values["under-load"]) await compareUnderLoad(store, db, prepared, rows);
}

function openForSearch(store: SearchStore): Database {
  return store.open({ poolSize: USERS, statementTimeoutMs: 120_000, settings: SEARCH_SETTINGS });
}

async function report(db: Database, scenario: Scenario, queries: readonly PreparedQuery[]): Promise<void> {
  const { latency, cpu, slowest } = await measure(db, scenario, queries);
  printRow({
    what: scenario.what,
    measured: describe(latency),
    ratio:
      scenario.target === undefined ? "–" : `${(latency.p95 / scenario.target).toFixed(2)} of the target`,
    target: scenario.target === undefined ? "none" : `p95 < ${scenario.target} ms`,
    isMet: scenario.target === undefined || latency.p95 < scenario.target,
    notes: [`PostgreSQL CPU: ${cpu} ms per query`, `the slowest: ${slowest}`],
  });
}

async function measure(
  db: Database,
  scenario: Scenario,
  queries: readonly PreparedQuery[],
): Promise<{ readonly latency: Latency; readonly cpu: string; readonly slowest: string }> {
  const store = createEventStore(db);
  for (const { query, after } of queries) await runQuery(store, scenario, query, after);
  const backends = await backendsOf(db);
  const before = cpuSeconds(backends);
  const took: { readonly text: string; readonly ms: number }[] = [];
  for (const { text, query, after } of inRounds(queries, MEASURED_MS)) {
    const began = performance.now();
    await runQuery(store, scenario, query, after);
    took.push({ text, ms: performance.now() - began });
  }
  const after = cpuSeconds(backends);
  const slowest = took.toSorted((a, b) => b.ms - a.ms).slice(0, 3);
  return {
    latency: latencyOf(took.map(({ ms }) => ms)),
    cpu:
      before === undefined || after === undefined
        ? "?"
        : (((after - before) * 1_000) / took.length).toFixed(1),
    slowest: slowest.map(({ text, ms }) => `${text || "(no filter)"} ${ms.toFixed(1)} ms`).join("; "),
  };
}

async function backendsOf(db: Database): Promise<readonly number[]> {
  const { rows } = await db.pool.query<{ pid: number }>(
    "select pid from pg_stat_activity where application_name = 'weir bench'",
  );
  return rows.map(({ pid }) => pid);
}

function latencyOf(took: readonly number[]): Latency {
  return { p50: percentile(took, 0.5), p95: percentile(took, 0.95), max: Math.max(...took) };
}

function describe({ p50, p95, max }: Latency): string {
  return `p50 ${p50.toFixed(1)} ms, p95 ${p95.toFixed(1)} ms, at most ${max.toFixed(1)} ms`;
}

/** Measures concurrent users who request first pages of every kind. */
async function measureConcurrentUsers(db: Database, prepared: Prepared): Promise<void> {
  const pages = [...prepared].filter(([{ kind, target }]) => kind === "page" && target !== undefined);
  const mixed = pages.flatMap(([scenario, queries]) => queries.map((each) => ({ line: scenario, ...each })));
  if (mixed.length === 0) return;
  const store = createEventStore(db);
  const took: number[] = [];
  const began = performance.now();
  await Promise.all(
    Array.from({ length: USERS }, async (_, user) => {
      for (let at = user; at < mixed.length; at += USERS) {
        // Shuffle, so that each user sends all kinds of queries.
        const { line: scenario, query, after } = mixed[(at * 7919) % mixed.length]!;
        const startedAt = performance.now();
        await runQuery(store, scenario, query, after);
        took.push(performance.now() - startedAt);
      }
    }),
  );
  const seconds = (performance.now() - began) / 1_000;
  printRow({
    what: `${USERS} concurrent users, first pages of every kind above`,
    measured: describe(latencyOf(took)),
    ratio: `${(took.length / seconds).toFixed(0)} pages/s`,
    target: "none",
    isMet: true,
  });
}

/** Prints the plans of a scenario's first queries. Plans differ only with how frequent the values are. */
async function explain(db: Database, scenario: Scenario, queries: readonly PreparedQuery[]): Promise<void> {
  process.stdout.write(`## ${scenario.what}\n`);
  for (const { text, query, after } of queries.slice(0, 8)) {
    const recorded = recordStatements(db);
    await runQuery(createEventStore(recorded), scenario, query, after);
    for (const statement of recorded.statements) {
      const { rows } = await db.pool.query<{ "QUERY PLAN": string }>({
        text: `explain (analyze, buffers, summary) ${statement.text}`,
        values: [...(statement.values ?? [])],
      });
      process.stdout.write(
        `${text || "(no filter)"}\n${rows.map((row) => row["QUERY PLAN"]).join("\n")}\n\n`,
      );
    }
  }
}

async function compareUnderLoad(
  store: SearchStore,
  db: Database,
  prepared: Prepared,
  rows: number,
): Promise<void> {
  const scenarios = [...prepared].filter(([{ target }]) => target !== undefined);
  const quiet = new Map<Scenario, Latency>();
  for (const [scenario, queries] of scenarios)
    quiet.set(scenario, (await measure(db, scenario, queries)).latency);
  await underLoad(store, rows, async (progress) => {
    for (const [scenario, queries] of scenarios) {
      const { latency, slowest } = await measure(db, scenario, queries);
      const before = quiet.get(scenario)!;
      const target = 2 * scenario.target!;
      const { stored, rate } = progress();
      printRow({
        what: `under full ingest load: ${scenario.what}`,
        measured: `${describe(latency)}, while storing ${rate.toFixed(0)} events/s, ${stored.toLocaleString("en")} so far`,
        baseline: describe(before),
        ratio: `${(latency.p50 / before.p50).toFixed(2)} of the idle p50, ${(latency.p95 / before.p95).toFixed(2)} of the idle p95`,
        target: `p95 < ${target} ms`,
        isMet: latency.p95 < target,
        notes: [`the slowest: ${slowest}`],
      });
    }
  });
}
