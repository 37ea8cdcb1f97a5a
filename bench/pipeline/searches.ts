import { setTimeout as sleep } from "node:timers/promises";

import { type SearchEventsRequest, Summary } from "#gen/weir/v1/search_pb.ts";

import { type Installation } from "../support/installation.ts";
import { percentile } from "../support/statistics.ts";

const WARM_UP_TIMES = 100;
const PAGE = { summaries: [Summary.NONE] };

/** The nth request of each kind of search. */
export const SEARCHES: Readonly<
  Record<string, (nth: number) => Partial<Pick<SearchEventsRequest, "filter" | "summaries">>>
> = {
  "newest page": () => PAGE,
  "page by source": (nth) => ({ ...PAGE, filter: `source = "/acme/shops/${nth % 40}"` }),
  "page by payload value": (nth) => ({ ...PAGE, filter: `data.customer.id = "c-${nth}"` }),
  "page by two words": (nth) => ({ ...PAGE, filter: `fragile ${nth % 2 === 0 ? "hopper" : "turing"}` }),
  "page with summaries": (nth) => ({ filter: `ext.tenant = t${nth % 20}` }),
};

/** The median latency of each kind of search, in milliseconds. */
export type Latencies = ReadonlyMap<string, number>;

/** Prepares an installation that has some events for {@link measureSearches}. */
export async function warmUpSearches(weir: Installation): Promise<void> {
  // Otherwise the plans would depend on when autovacuum came by.
  await weir.query("vacuum (analyze) events.event");
  await measureSearches(weir, (done) => done < WARM_UP_TIMES);
}

/** Runs each kind of search in turn, for as long as `shouldContinue` says so. */
export async function measureSearches(
  weir: Installation,
  shouldContinue: (done: number) => boolean,
  pauseMs: number = 0,
): Promise<Latencies> {
  const took = new Map(Object.keys(SEARCHES).map((what): [string, number[]] => [what, []]));
  for (let nth = 0; shouldContinue(nth); nth++) {
    for (const [what, requestOf] of Object.entries(SEARCHES)) {
      const began = performance.now();
      await weir.clients.search.searchEvents(requestOf(nth));
      took.get(what)!.push(performance.now() - began);
      if (pauseMs > 0) await sleep(pauseMs);
    }
  }
  return new Map(Array.from(took, ([what, all]) => [what, percentile(all, 0.5)]));
}

/** The line of a report. */
export function describeSearches(latencies: Latencies): string {
  return `p50 in ms: ${Array.from(latencies, ([what, ms]) => `${what} ${ms.toFixed(2)}`).join(", ")}`;
}
