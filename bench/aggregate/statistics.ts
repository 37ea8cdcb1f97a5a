import { isDeepStrictEqual } from "node:util";

import { type Database } from "#postgres/db/pool.ts";

import { startSearchServer } from "../search/server.ts";
import { type SearchStore } from "../search/store.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { aggregate } from "./questions.ts";
import { medianMs } from "./repeated.ts";

// Times percentiles and distinct counts of an API's requests, against a sum in the same 100 groups.

const BY_ROUTE = { groupBy: ["data.route"], orderBy: "key" };
const SUM = { ...BY_ROUTE, sum: "data.ms" };
const CASES = {
  percentiles: { what: "percentiles of whole numbers", request: { percentileOf: "data.ms" }, atMost: 3 },
  distinct: { what: "a count of 15,000 distinct strings", request: { distinct: "data.user" }, atMost: 4 },
} as const;

const SQL = `
  select percentile_disc(array[0.5, 0.95, 0.99]) within group (order by ms)::text[] as percentiles, count(distinct "user" collate "C")
  from events.event, json_to_record(convert_from(data, 'UTF8')::json) as payload (route text, ms int, "user" text)
  group by route order by route collate "C"`;

/** Times each case on one warm server, in turns with the sum. With a database, it checks the answers against plain SQL. */
export async function measureStatistics(store: SearchStore, rounds: number, db?: Database): Promise<void> {
  await using server = await startSearchServer(store);
  const timeOf = (request: Parameters<typeof aggregate>[1]) => () => medianMs(server.client, request);
  const took = await alternate(rounds, {
    sum: timeOf(SUM),
    percentiles: timeOf({ ...BY_ROUTE, ...CASES.percentiles.request }),
    distinct: timeOf({ ...BY_ROUTE, ...CASES.distinct.request }),
  });
  for (const name of ["percentiles", "distinct"] as const) {
    const { what, atMost } = CASES[name];
    const compared = { ours: took[name], theirs: took.sum, whose: "for a sum" };
    printRatio({ what: `${what}, in 100 groups`, unit: "ms", target: { atMost }, ...compared });
  }

  if (db === undefined) return;
  const both = { ...BY_ROUTE, ...CASES.percentiles.request, ...CASES.distinct.request };
  const { groups } = await aggregate(server.client, both);
  const answer = groups.map(({ percentiles: { p50, p95, p99 }, distinct }) => ({
    percentiles: [p50, p95, p99],
    count: String(distinct),
  }));
  if (!isDeepStrictEqual(answer, (await db.pool.query(SQL)).rows))
    throw new Error("The percentiles or distinct counts differ from those of plain SQL.");
}
