import { createClient } from "@connectrpc/connect";
import { useInfiniteQuery, useQuery } from "@tanstack/react-query";

import { type Event, SearchService, Summary } from "#sdk/index.ts";
import { transport } from "../api/client.ts";
import { dataColumns, rowMaker } from "./rows.ts";
import { rangedFilter, type View } from "./view.ts";

/** The search service, with the session's token. */
export const search = createClient(SearchService, transport);

const PAGE_SIZE = 100;
/** The table stops here. An export has the rest. */
const MAX_PAGES = 100;
/** Going back from an event shows the same rows. */
const STALE_MS = 30_000;
const LIVE_REFRESH_MS = 5000;

/** The filter and order of a view, as the search service takes them. */
export function requestOf(view: View): { filter: string; orderBy: string } {
  return { filter: rangedFilter(view), orderBy: view.isOldestFirst ? "time" : "time desc" };
}

/** The pages of matching events. */
export function useEventPages(view: View) {
  const request = requestOf(view);
  const paths = dataColumns(view.columns);
  return useInfiniteQuery({
    queryKey: ["events", "rows", request, paths],
    initialPageParam: "",
    async queryFn({ pageParam: pageToken, signal }) {
      const { events, nextPageToken } = await (paths.length > 0
        ? pageWithData({ ...request, pageToken }, signal)
        : search.searchEvents(
            { ...request, pageToken, pageSize: PAGE_SIZE, summaries: [Summary.NONE] },
            { signal },
          ));
      return { rows: events.map(rowMaker(paths)), nextPageToken };
    },
    getNextPageParam: ({ nextPageToken }, pages) =>
      nextPageToken !== "" && pages.length < MAX_PAGES ? nextPageToken : undefined,
    staleTime: STALE_MS,
    structuralSharing: false,
  });
}

/** Searches omit payloads, so this reads the first batch of an export instead. */
async function pageWithData(
  request: { filter: string; orderBy: string; pageToken: string },
  signal: AbortSignal,
): Promise<{ events: Event[]; nextPageToken: string }> {
  const done = new AbortController();
  try {
    for await (const batch of search.exportEvents(request, {
      signal: AbortSignal.any([signal, done.signal]),
    }))
      return batch;
    return { events: [], nextPageToken: "" };
  } finally {
    done.abort();
  }
}

/** Summaries of the matching events. It fails with the server's message if the first one is missing. */
export function useSummaries(view: View, ...summaries: readonly Summary[]) {
  const filter = rangedFilter(view);
  return useQuery({
    queryKey: ["events", "summaries", filter, summaries],
    async queryFn({ signal }) {
      const response = await search.searchEvents(
        { filter, pageSize: 1, summaries: [...summaries] },
        { signal },
      );
      const missing = response.missing.find(({ summary }) => summary === summaries[0]);
      if (missing !== undefined) throw new Error(missing.message);
      return response;
    },
    placeholderData: (previous) => previous,
    staleTime: STALE_MS,
    refetchInterval: view.isLive && LIVE_REFRESH_MS,
  });
}
