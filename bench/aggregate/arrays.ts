import { isDeepStrictEqual } from "node:util";

import { type CloudEvent } from "#core/event.ts";
import { encodeBatchJson } from "#core/testing/encoders.ts";
import { type Database } from "#postgres/db/pool.ts";

import { createEvents } from "../persist/events.ts";
import { createBatches } from "../pipeline/load.ts";
import { measureStoring, postBatches } from "../pipeline/measure.ts";
import { type SearchServer, startSearchServer } from "../search/server.ts";
import { type SearchStore } from "../search/store.ts";
import { install } from "../support/installation.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { printRow } from "../support/report.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { currentVersion } from "../support/versions.ts";
import { HEAP_OPTION, MAX_MEBIBYTES } from "./largest.ts";
import { PRODUCTS } from "./order-events.ts";
import { aggregate, answerOf } from "./questions.ts";
import { medianMs } from "./repeated.ts";

// What paths through an array cost: the time of sums over order lines, and the memory that very long arrays take.

const PLAIN = { sum: "data.cents" };
const THROUGH_ARRAY = { sum: "data.lines[*].cents" };
const BY_PRODUCT = { ...THROUGH_ARRAY, groupBy: ["data.lines[*].sku"] };

/** Times sums of order lines, in turns with the sum of a plain field. With `db`, it first checks them against plain SQL. */
export async function measureArrays(
  store: SearchStore,
  rounds: number,
  db: Database | undefined,
): Promise<void> {
  await using server = await startSearchServer(store);
  if (db !== undefined) await checkAnswers(server, db);
  const took = await alternate(rounds, {
    plain: () => medianMs(server.client, PLAIN),
    throughArray: () => medianMs(server.client, THROUGH_ARRAY),
    byProduct: () => medianMs(server.client, BY_PRODUCT),
  });
  const baseline = { unit: "ms", theirs: took.plain, whose: "for a sum of a plain field" };
  printRatio({ what: "a sum through an array", target: { atMost: 4 }, ours: took.throughArray, ...baseline });
  printRatio({
    what: `revenue by ${PRODUCTS.toLocaleString("en")} products`,
    target: { atMost: 6 },
    ours: took.byProduct,
    ...baseline,
    notes: [`the server's peak memory: ${Math.round(peakMebibytes(server.pid))} MiB`],
  });
}

async function checkAnswers({ client }: SearchServer, db: Database): Promise<void> {
  const { rows } = await db.pool.query<{ sku: string; totals: string }>(`
    select sku, count(*) || ' ' || sum(cents) as totals
    from events.event, lateral (
      select sku, sum(cents) as cents
      from jsonb_to_recordset(convert_from(data, 'UTF8')::jsonb -> 'lines') as line (sku text, cents int8) group by sku
    ) as product group by sku`);
  const byProduct = await aggregate(client, BY_PRODUCT);
  if (!isDeepStrictEqual(answerOf(byProduct), new Map(rows.map(({ sku, totals }) => [sku, totals]))))
    throw new Error("The revenue by product differs from that in plain SQL.");
  // An order's plain field is the sum of its lines.
  for (const request of [PLAIN, THROUGH_ARRAY]) {
    const { count, sum } = await aggregate(client, request);
    if (count !== byProduct.count || sum !== byProduct.sum)
      throw new Error(`The totals of ${request.sum} differ from those of the products.`);
  }
}

const LONG = { events: 40, elements: 100_000 };
/** Enough events that a worker builds row groups. */
const FOLLOWING_BATCHES = 10;
/** The default of WEIR_SEARCH_EXPORTS admits all of these at once. */
const LONG_REQUESTS = [
  { sum: "data.lines[*].n" },
  { sum: "data.lines[*].n", groupBy: ["data.lines[*].n"] },
  { percentileOf: "data.lines[*].n" },
  { distinct: "data.lines[*].n" },
];

/** Prints the peak memory of a `weir serve` that aggregates very long arrays, before and after they are in row groups. */
export async function measureLongArrays(): Promise<void> {
  const settings = { NODE_OPTIONS: process.env["NODE_OPTIONS"] ?? HEAP_OPTION };
  await using weir = await install(await currentVersion(), undefined, settings, { serve: true });
  const lines = Array.from({ length: LONG.elements }, (_, at) => ({ n: at % 100 }));
  const data = { bytes: Buffer.from(JSON.stringify({ lines })), protoType: undefined };
  const events = createEvents(1_000_000, LONG.events, Date.now() - 3_600_000);
  for (const { event } of events)
    await postBatches(weir, [encodeBatchJson([{ ...event, data } satisfies CloudEvent])]);

  async function aggregateAtOnce(): Promise<void> {
    const [first] = await Promise.all(
      LONG_REQUESTS.map((request) => aggregate(weir.clients.search, request)),
    );
    const expected = LONG.events * lines.reduce((sum, { n }) => sum + n, 0);
    if (first!.sum !== String(expected)) throw new Error(`The sum is ${first!.sum}, not ${expected}.`);
  }

  await aggregateAtOnce();
  await measureStoring(weir, { warmUp: [], batches: createBatches(FOLLOWING_BATCHES)(FOLLOWING_BATCHES) });
  await aggregateAtOnce();
  const peak = peakMebibytes(weir.server.pid);
  printRow({
    what: `the peak memory of weir serve, with ${LONG.events} arrays of ${LONG.elements.toLocaleString("en")} elements`,
    measured: `${Math.round(peak)} MiB`,
    ratio: `${(peak / MAX_MEBIBYTES).toFixed(2)} of the target`,
    target: `≤ ${MAX_MEBIBYTES} MiB`,
    isMet: peak <= MAX_MEBIBYTES,
  });
}
