import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import { ConnectError } from "@connectrpc/connect";

import { type SearchEventsResponse, Summary } from "#gen/weir/v1/search_pb.ts";

import { printRow } from "../support/report.ts";
import { createChunk, DAYS, END } from "./events.ts";
import { type SearchServer } from "./server.ts";

// Searches over the whole store that no index serves, by RPC, with and without allow_partial.

/** A scan is abandoned after this long, so that the four take under three minutes. */
const MAX_SCAN_MS = 38_000;
/** The default statement timeout, at which a search without allow_partial fails. */
const TARGET_MS = 2_000;

/** The outcome of one call. */
interface Step {
  /** The number of matches returned or counted. */
  readonly matches: number;
  /** Undefined after the last call. */
  readonly next: { readonly token: string; readonly searchedTo: Timestamp | undefined } | undefined;
}

type Call = (allowPartial: boolean, previous: Step["next"]) => Promise<Step>;

/** Follows each search to the oldest event. */
export async function measureScans({ client }: SearchServer, rows: number): Promise<void> {
  const pagesOf =
    (filter: string): Call =>
    async (allowPartial, previous) => {
      const request = { filter, allowPartial, pageToken: previous?.token ?? "", summaries: [Summary.NONE] };
      const { events, nextPageToken: token, searchedTo } = await client.searchEvents(request);
      return { matches: events.length, next: token === "" ? undefined : { token, searchedTo } };
    };
  // Each call asks for the part before the range that the last one covered.
  const histogramOf =
    (filter: string): Call =>
    async (allowPartial, previous) => {
      const rest = previous
        ? `${filter} time < "${new Date(timestampMs(previous.searchedTo!)).toISOString()}"`
        : filter;
      return histogramStep(
        await client.searchEvents({
          filter: rest,
          allowPartial,
          pageSize: 1,
          summaries: [Summary.HISTOGRAM],
        }),
      );
    };
  const { id } = createChunk(0, rows)[0]!.event;
  const lines = [
    ["part of an id", `id = "*${id.slice(-10)}*"`, pagesOf],
    ["part of a subject", 'subject = "*-19999*"', pagesOf],
    ["a frequent word at the wrong path", 'data.currency = "paid"', pagesOf],
    ["a frequent tag's histogram", "tags:eu", histogramOf],
  ] as const;
  // The first search waits for the statistics.
  await client.searchEvents({ summaries: [Summary.NONE] });
  for (const [what, filter, callOf] of lines) await measureScan(`${what}: ${filter}`, callOf(filter));
}

function histogramStep({ histogram, missing, partialSummaries }: SearchEventsResponse): Step {
  if (missing[0] !== undefined) throw new ConnectError(`The histogram is missing: ${missing[0].reason}.`);
  const searchedTo = partialSummaries[0]?.startTime;
  return {
    matches: histogram?.buckets.reduce((sum, { count }) => sum + Number(count), 0) ?? 0,
    next: searchedTo && { token: "", searchedTo },
  };
}

async function measureScan(what: string, call: Call): Promise<void> {
  const took: number[] = [];
  let [matches, total] = [0, 0];
  let [next, searchedTo]: [Step["next"], Timestamp | undefined] = [undefined, undefined];
  do {
    const began = performance.now();
    const step = await call(true, next);
    took.push(performance.now() - began);
    total += took.at(-1)!;
    matches += step.matches;
    next = step.next;
    searchedTo = next?.searchedTo ?? searchedTo;
  } while (next !== undefined && total < MAX_SCAN_MS);
  const days = searchedTo ? (END - timestampMs(searchedTo)) / 86_400_000 : 0;
  const end = next === undefined ? "to the end" : `for ${days.toFixed(0)} of ${DAYS} days, then abandoned`;
  const slowest = Math.max(...took);
  printRow({
    what: `a scan with allow_partial, ${what}`,
    measured: `first response ${took[0]!.toFixed(0)} ms, slowest call ${slowest.toFixed(0)} ms, ${took.length} calls and ${(total / 1_000).toFixed(1)} s ${end}, ${matches.toLocaleString("en")} matches`,
    baseline: `without allow_partial: ${await describeOneCall(call)}`,
    ratio: `${(slowest / TARGET_MS).toFixed(2)} of the target`,
    target: `every call < ${TARGET_MS} ms`,
    isMet: slowest < TARGET_MS,
  });
}

async function describeOneCall(call: Call): Promise<string> {
  const began = performance.now();
  const outcome = await call(false, undefined).then(
    ({ matches }) => `${matches.toLocaleString("en")} matches`,
    (error: unknown) => `failed (${ConnectError.from(error).rawMessage.split(". ")[0]!})`,
  );
  return `first response ${(performance.now() - began).toFixed(0)} ms, ${outcome}`;
}
