import { type EventSearch } from "#core/store/search.ts";
import { createOpenSearchReader } from "#event-store/opensearch/reader.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { createTestCluster } from "../../test/support/opensearch.ts";
import { startNode } from "../support/opensearch.ts";
import { printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { CHUNK, createChunk, DAYS, END, VOCABULARY } from "./events.ts";
import { createRandomInputs, prepare, type Prepared, runQuery, type Scenario, SCENARIOS } from "./queries.ts";

// `npm run bench -- search --opensearch`: writes the same events to one OpenSearch node, and sends each query to both
// stores. The measured queries are drawn apart from those of the warm-up, because both stores cache results.

/** How many times as fast as PostgreSQL OpenSearch should be at {@link SCANS}. */
const TARGET = 3;

/** 30 to 80 days. */
const longRange = (random: (below: number) => number): string =>
  `time >= "${new Date(END - (30 * 1_440 + random(50 * 1_440)) * 60_000).toISOString()}"`;

/** Searches for which PostgreSQL reads most of the events. */
const SCANS: readonly Scenario[] = (
  [
    {
      what: "a substring of an id",
      kind: "page",
      filterAt: ({ event }) => `id = "*${event().event.id.slice(-10)}*"`,
    },
    {
      what: "a substring of a subject",
      kind: "page",
      filterAt: ({ random }) => `subject = "*-${10_000 + random(10_000)}*"`,
    },
    {
      what: "a substring of a payload value",
      kind: "page",
      filterAt: ({ random }) => `data.note = "*${VOCABULARY[10_000 + random(20_000)]}*"`,
    },
    {
      what: "wide summaries of a frequent tag",
      kind: "summaries",
      filterAt: ({ pick, random }) => `tags:${pick(["eu", "web"])} ${longRange(random)}`,
    },
    {
      what: "wide summaries of a payload value",
      kind: "summaries",
      filterAt: ({ pick, random }) => `data.currency = ${pick(["EUR", "USD"])} ${longRange(random)}`,
    },
  ] satisfies Omit<Scenario, "target">[]
).map((scenario) => ({ ...scenario, target: undefined, maxQueries: 10 }));

/** Compares the stores. `db` has the events in PostgreSQL. */
export async function compareStores(
  db: Database,
  { rows, times, only }: { readonly rows: number; readonly times: number; readonly only: string },
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const postgres = createEventStore(db);
  const opensearch = await fillOpenSearch(stack, db, rows);
  const scenarios = [...SCENARIOS, ...SCANS].filter(({ what }) => what.includes(only));
  const draw = (seed: number): Promise<Prepared> =>
    prepare(postgres, scenarios, createRandomInputs(rows, seed), times);
  const warmUp = await draw(2);
  // Java needs many calls to compile its hot paths.
  for (const store of [postgres, opensearch, opensearch, opensearch])
    for (const scenario of scenarios) await measure(store, scenario, warmUp);
  const prepared = await draw(1);
  for (const scenario of scenarios) {
    const [baseline, measured] = [
      await measure(postgres, scenario, prepared),
      await measure(opensearch, scenario, prepared),
    ];
    const [ratio, hasTarget] = [
      percentile(baseline, 0.5) / percentile(measured, 0.5),
      SCANS.includes(scenario),
    ];
    printRow({
      what: scenario.what,
      measured: `OpenSearch: ${describe(measured)}`,
      baseline: `PostgreSQL: ${describe(baseline)}`,
      ratio: `${ratio.toFixed(2)} times as fast`,
      target: hasTarget ? `at least ${TARGET}` : "none",
      isMet: !hasTarget || ratio >= TARGET,
    });
  }
}

/** Starts one node that ends with `stack`, and writes the events that `db` has to it. */
async function fillOpenSearch(stack: AsyncDisposableStack, db: Database, rows: number): Promise<EventSearch> {
  const { url } = stack.use(await startNode());
  const cluster = stack.use(await createTestCluster({ urls: [url] }));
  // PostgreSQL's data is kept between runs, and OpenSearch's is not.
  await db.pool.query("delete from events.opensearch_index; delete from events.committed_offsets");
  const writer = createOpenSearchWriter(cluster, db);
  for (let chunk = 0; chunk * CHUNK < rows; chunk++) {
    const partitions = Map.groupBy(createChunk(chunk, rows, DAYS), ({ position }) => position.partition);
    const batches = [...partitions.values()].map((events) => ({ events, logSince: "-infinity" }));
    await transaction(db, await writer.write(batches));
  }
  return createOpenSearchReader(cluster, db);
}

async function measure(
  store: EventSearch,
  scenario: Scenario,
  prepared: Prepared,
): Promise<readonly number[]> {
  const took: number[] = [];
  for (const { query, after } of prepared.get(scenario)!) {
    const began = performance.now();
    await runQuery(store, scenario, query, after);
    took.push(performance.now() - began);
  }
  return took;
}

function describe(took: readonly number[]): string {
  return `p50 ${percentile(took, 0.5).toFixed(1)} ms, p95 ${percentile(took, 0.95).toFixed(1)} ms`;
}
