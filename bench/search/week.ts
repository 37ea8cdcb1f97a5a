import { isDeepStrictEqual, parseArgs } from "node:util";

import { timestampFromMs } from "@bufbuild/protobuf/wkt";

import { Summary } from "#gen/weir/v1/search_pb.ts";

import { checkOutReleased, LATEST_RELEASE, RELEASES } from "../../test/support/programs/released.ts";
import { positive } from "../support/options.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { END, FREQUENT_TAG } from "./events.ts";
import { type SearchServer, startSearchServer } from "./server.ts";
import { openSearchStore } from "./store.ts";

// `npm run bench -- week`: the searches that must look at a whole week of events. A server of this checkout and one of
// the latest release read the same database, in turns. Their statement timeout is raised, so that both finish.

const DAYS = 7;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const START = END - DAYS * DAY_MS;
const IN_WEEK = `time >= "${new Date(START).toISOString()}"`;
const IN_DAY = `time >= "${new Date(END - DAY_MS).toISOString()}"`;
/** Before a scenario is measured, it runs for this long, so that caches are filled and the code is compiled. */
const WARM_UP_MS = 3_000;
const NO_TIMEOUT = { WEIR_READ_DATABASE_STATEMENT_TIMEOUT: "25s" };

interface Scenario {
  readonly what: string;
  /** Returns the result. The versions must agree on each property that both have. */
  readonly call: (server: SearchServer) => Promise<object>;
}

function search(condition: string, summaries: readonly Summary[] = []): Scenario["call"] {
  return async ({ client }) => {
    const found = await client.searchEvents({ filter: `${condition} ${IN_WEEK}`, summaries: [...summaries] });
    if (found.missing[0] !== undefined) throw new Error(found.missing[0].message);
    // A release may count only a sample where this checkout counts everything.
    const exact = found.facets.filter(({ capped }) => !capped).map((facet) => [facet.field, facet] as const);
    return {
      events: found.events,
      histogram: found.histogram,
      total: found.total?.count,
      ...Object.fromEntries(exact),
    };
  };
}

function withPrefix(prefix: string): Scenario["call"] {
  return search(`source = "${prefix}*" ${IN_DAY}`, [Summary.NONE]);
}

function overviewUntil(end: number): Scenario["call"] {
  return ({ overview }) =>
    overview.getOverview({ startTime: timestampFromMs(end - DAYS * DAY_MS), endTime: timestampFromMs(end) });
}

const SCENARIOS: readonly Scenario[] = [
  { what: "part of a subject", call: search('subject = "*-7777*"', [Summary.NONE]) },
  { what: "part of a subject, with all summaries", call: search('subject = "*-7777*"') },
  { what: "part of every subject", call: search('subject = "customers/*"', [Summary.NONE]) },
  { what: "part of a payload value", call: search('data.digest = "*abc123*"', [Summary.NONE]) },
  { what: "all summaries of a tag that 60 % have", call: search(`tags:${FREQUENT_TAG}`) },
  { what: "all summaries of the week", call: search("") },
  { what: "all summaries of a day", call: search(IN_DAY) },
  { what: "the overview of a week that ends late in a day", call: overviewUntil(END - HOUR_MS) },
  { what: "the overview of a week that ends at noon", call: overviewUntil(END - 12 * HOUR_MS) },
  { what: "a source's prefix in a day, with 0.07 % of the events", call: withPrefix("/acme/graz/till-25") },
  { what: "a source's prefix in a day, with 0.6 % of the events", call: withPrefix("/acme/gdansk/till-2") },
  { what: "a source's prefix in a day, with 17 % of the events", call: withPrefix("/acme/berlin/") },
];

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: { type: "string", default: RELEASES[LATEST_RELEASE] },
      rounds: { type: "string", default: "21" },
      rows: { type: "string", default: "1000000" },
      only: { type: "string", default: "" },
    },
  });
  await using store = await openSearchStore(positive(values, "rows"), DAYS);
  using checkout = await checkOutReleased(values.against);
  await using current = await startSearchServer(store, { env: NO_TIMEOUT });
  await using released = await startSearchServer(store, { env: NO_TIMEOUT, root: checkout.root });
  for (const { what, call } of SCENARIOS.filter((each) => new RegExp(values.only).test(each.what))) {
    const results: object[] = [];
    const timed = (server: SearchServer) => async () => {
      const began = performance.now();
      results.push(await call(server));
      return performance.now() - began;
    };
    const contenders = { ours: timed(current), theirs: timed(released) };
    const first = [await contenders.ours(), await contenders.theirs()].map(Math.round);
    process.stdout.write(
      `${what}: the first calls took ${first[0]} ms, and ${first[1]} ms at ${values.against}\n`,
    );
    for (const until = performance.now() + WARM_UP_MS; performance.now() < until;)
      await alternate(0, contenders);
    const took = await alternate(positive(values, "rounds"), contenders);
    if (!results.every((each) => isDeepStrictEqual({ ...results[0], ...each }, results[0])))
      throw new Error(`The results of ${what} differ.`);
    printRatio({ what, unit: "ms", target: { atMost: 1.1 }, ...took, whose: `at ${values.against}` });
  }
}
