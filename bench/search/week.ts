import { isDeepStrictEqual, parseArgs } from "node:util";

import { timestampFromMs } from "@bufbuild/protobuf/wkt";

import { Summary } from "#gen/weir/v1/search_pb.ts";

import { checkOutReleased, RELEASES } from "../../test/upgrade/released.ts";
import { positive } from "../support/options.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { END, FREQUENT_TAG } from "./events.ts";
import { type SearchServer, startSearchServer } from "./server.ts";
import { openSearchStore } from "./store.ts";

// `npm run bench -- week`: the searches that must look at a whole week of events. A server of this checkout and one of
// release 0.4.0 read the same database, in turns. Their statement timeout is raised, so that both finish.

const DAYS = 7;
const START = END - DAYS * 86_400_000;
const IN_WEEK = `time >= "${new Date(START).toISOString()}"`;
const NO_TIMEOUT = { WEIR_READ_DATABASE_STATEMENT_TIMEOUT: "25s" };

interface Scenario {
  readonly what: string;
  /** The share of the release's time that it may take. */
  readonly atMost: number;
  /** Returns the result, in a form that both versions must agree on. */
  readonly call: (server: SearchServer) => Promise<unknown>;
}

function search(condition: string, summaries: readonly Summary[] = []): Scenario["call"] {
  return async ({ client }) => {
    const found = await client.searchEvents({ filter: `${condition} ${IN_WEEK}`, summaries: [...summaries] });
    if (found.missing[0] !== undefined) throw new Error(found.missing[0].message);
    return [found.events, found.facets, found.histogram, found.total];
  };
}

const SCENARIOS: readonly Scenario[] = [
  { what: "part of a subject", atMost: 1 / 20, call: search('subject = "*-7777*"', [Summary.NONE]) },
  { what: "part of a subject, with all summaries", atMost: 1 / 5, call: search('subject = "*-7777*"') },
  { what: "part of every subject", atMost: 2, call: search('subject = "customers/*"', [Summary.NONE]) },
  {
    what: "part of a payload value",
    atMost: 1 / 5,
    call: search('data.digest = "*abc123*"', [Summary.NONE]),
  },
  { what: "all summaries of a tag that 60 % have", atMost: 1 / 5, call: search(`tags:${FREQUENT_TAG}`) },
  {
    what: "the overview",
    atMost: 1,
    call: ({ overview }) =>
      overview.getOverview({
        startTime: timestampFromMs(START + 3_600_000 * 12),
        endTime: timestampFromMs(END - 3_600_000 * 12),
      }),
  },
];

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: { type: "string", default: RELEASES["0.4.0"] },
      rounds: { type: "string", default: "5" },
      rows: { type: "string", default: "1000000" },
      only: { type: "string", default: "" },
    },
  });
  await using store = await openSearchStore(positive(values, "rows"), DAYS);
  using checkout = await checkOutReleased(values.against);
  await using current = await startSearchServer(store, { env: NO_TIMEOUT });
  await using released = await startSearchServer(store, { env: NO_TIMEOUT, root: checkout.root });
  for (const { what, atMost, call } of SCENARIOS.filter((each) => each.what.includes(values.only))) {
    const results: unknown[] = [];
    const timed = (server: SearchServer) => async () => {
      const began = performance.now();
      results.push(await call(server));
      return performance.now() - began;
    };
    const took = await alternate(positive(values, "rounds"), {
      ours: timed(current),
      theirs: timed(released),
    });
    if (!results.every((each) => isDeepStrictEqual(each, results[0])))
      throw new Error(`The results of ${what} differ.`);
    printRatio({ what, unit: "ms", target: { atMost }, ...took, whose: `at ${values.against}` });
  }
}
