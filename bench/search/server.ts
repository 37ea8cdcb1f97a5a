import { type Client, createClient, type Transport } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";

import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { SearchService, Summary } from "#gen/weir/v1/search_pb.ts";

import { printRow } from "../support/report.ts";
import { END } from "./events.ts";
import { inRounds, MEASURED_MS, type Prepared } from "./queries.ts";
import { type SearchStore } from "./store.ts";
import { percentile } from "../support/statistics.ts";
import { startServer } from "../support/weir.ts";

/** A server process that reads the store, and clients for it. */
export interface SearchServer extends AsyncDisposable {
  readonly baseUrl: string;
  readonly token: string;
  readonly pid: number;
  readonly client: Client<typeof SearchService>;
  readonly overview: Client<typeof OverviewService>;
}

/** An aggregation waits until the log's events are stored, so the server needs a log. Every run uses the same. */
const EMPTY_LOG = { WEIR_TOPIC_EVENTS: "bench.events", WEIR_TOPIC_DEAD_LETTERS: "bench.dlq" };

/** Starts a server with default limits unless `env` changes them, from this checkout or the one in `root`. */
export async function startSearchServer(
  store: SearchStore,
  {
    env,
    root,
    program,
  }: {
    readonly env?: Readonly<Record<string, string>>;
    readonly root?: string;
    readonly program?: "serve";
  } = {},
): Promise<SearchServer> {
  const server = await startServer(
    undefined,
    { WEIR_DATABASE_URL: store.url, WEIR_SEARCH_FACET_EXTENSIONS: "tenant,region", ...EMPTY_LOG, ...env },
    "weir.v1.SearchService",
    root,
    program,
  );
  const baseUrl = `http://127.0.0.1:${server.port}`;
  const transport = connect(baseUrl, server.token);
  return {
    baseUrl,
    token: server.token,
    pid: server.pid,
    client: createClient(SearchService, transport),
    overview: createClient(OverviewService, transport),
    [Symbol.asyncDispose]: async () => await server[Symbol.asyncDispose](),
  };
}

/** A transport that sends a token with each call. */
export function connect(baseUrl: string, token: string): Transport {
  return createConnectTransport({
    baseUrl,
    httpVersion: "1.1",
    interceptors: [
      (next) => (request) => {
        request.header.set("authorization", `Bearer ${token}`);
        return next(request);
      },
    ],
  });
}

/** Repeats the queries over RPC against a server process, to show the server's overhead. */
export async function measureServer({ client }: SearchServer, prepared: Prepared): Promise<void> {
  for (const [{ what, kind, target, tenantAt }, queries] of prepared) {
    if (kind === "later page" || kind === "summaries" || target === undefined || tenantAt !== undefined)
      continue;
    // The server's `now` differs from the events' fixed `now`.
    const filters = queries.map(({ text }) =>
      text.replace("now-1d", JSON.stringify(new Date(END - 86_400_000).toISOString())),
    );
    const summaries = kind === "all" ? [] : [Summary.NONE];
    // A new process needs a few hundred calls to warm up.
    for (const filter of inRounds(filters, MEASURED_MS)) await client.searchEvents({ filter, summaries });
    const [warm, withOption]: [number[], number[]] = [[], []];
    for (const filter of inRounds(filters, MEASURED_MS)) {
      // The second call finds warmer caches, so they take turns.
      for (const allowPartial of warm.length % 2 === 0 ? [false, true] : [true, false]) {
        const began = performance.now();
        await client.searchEvents({ filter, summaries, allowPartial });
        (allowPartial ? withOption : warm).push(performance.now() - began);
      }
    }
    const describe = (took: readonly number[]): string =>
      `p50 ${percentile(took, 0.5).toFixed(1)} ms, p95 ${percentile(took, 0.95).toFixed(1)} ms`;
    printRow({
      what: `over RPC, one call at a time: ${what}`,
      measured: describe(warm),
      ratio: `${(percentile(warm, 0.95) / target).toFixed(2)} of the target`,
      target: `p95 < ${target} ms`,
      isMet: percentile(warm, 0.95) < target,
      notes: [`with allow_partial: ${describe(withOption)}`],
    });
  }
}
