import { parseArgs } from "node:util";

import { openSearchStore, regroup } from "../search/store.ts";
import { choose, positive } from "../support/options.ts";
import { VERSION_OPTIONS } from "../support/versions.ts";
import { measureArrays, measureLongArrays } from "./arrays.ts";
import { measureLargest } from "./largest.ts";
import { compareStatistics } from "./opensearch/statistics.ts";
import { compareStoring } from "./opensearch/storing.ts";
import { measureCold, measureScan, measureSums } from "./queries.ts";
import { measureRanges } from "./ranges.ts";
import { measureReceived, measureViewer } from "./readers.ts";
import { measureStatistics } from "./statistics.ts";
import { measureUngrouped } from "./ungrouped.ts";
import { measureIngest, measureStore, ORDERS } from "./writing.ts";

// `npm run bench -- aggregate`: times AggregateEvents over the week of events that `week` searches, and measures what
// aggregations cost storing and ingest.

const DAYS = 7;
const QUERIES = {
  sums: measureSums,
  ranges: measureRanges,
  cold: measureCold,
  scan: measureScan,
  viewer: measureViewer,
  received: measureReceived,
  ungrouped: measureUngrouped,
} as const;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      events: { type: "string", default: "1000000" },
      only: { type: "string" },
      alone: { type: "boolean", default: false },
      opensearch: { type: "boolean", default: false },
      regroup: { type: "boolean", default: false },
    },
  });
  const [events, rounds] = [positive(values, "events"), positive(values, "rounds")];
  if (values.opensearch) {
    const all = choose(values.only, ["statistics", "scan", "arriving", "store"]);
    const parts = all.filter((part) => part !== "store");
    if (parts.length > 0)
      await compareStatistics({ events, days: DAYS, rounds, refill: values.regroup, parts });
    if (all.includes("store")) await compareStoring(values.against, rounds);
    return;
  }
  const parts = choose(values.only, [
    "sums",
    "ranges",
    "cold",
    "scan",
    "viewer",
    "received",
    "ungrouped",
    "statistics",
    "largest",
    "arrays",
    "long-arrays",
    "store-orders",
    "store",
    "ingest",
  ]);
  const queries = parts.filter((part): part is keyof typeof QUERIES => part in QUERIES);
  if (queries.length > 0) {
    await using store = await openSearchStore(events, DAYS);
    if (values.regroup) await regroup(store);
    const against = values.alone ? undefined : values.against;
    for (const part of queries) {
      // A part that copies the database must find no connection to it.
      await using db = store.open({});
      await QUERIES[part]({ store, db, rounds, against });
    }
  }
  if (parts.includes("statistics") || parts.includes("largest")) {
    await using store = await openSearchStore(events, DAYS, "requests");
    if (values.regroup) await regroup(store);
    await using db = store.open({});
    if (parts.includes("statistics")) await measureStatistics(store, rounds, values.alone ? undefined : db);
    if (parts.includes("largest")) await measureLargest(store);
  }
  if (parts.includes("arrays")) {
    await using store = await openSearchStore(events, DAYS, "orders");
    if (values.regroup) await regroup(store);
    await using db = store.open({});
    await measureArrays(store, rounds, values.alone ? undefined : db);
  }
  if (parts.includes("long-arrays")) await measureLongArrays();
  if (parts.includes("store-orders")) await measureStore(values, events, [ORDERS]);
  if (parts.includes("store")) await measureStore(values, events);
  if (parts.includes("ingest")) await measureIngest(rounds, events);
}
