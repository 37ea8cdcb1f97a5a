import { createClient } from "@connectrpc/connect";
import { type InfiniteData, queryOptions, useInfiniteQuery, useQuery } from "@tanstack/react-query";

import { type SearchEventsResponse, SearchService, Summary } from "#sdk/index.ts";
import { queryClient, transport } from "../api/client.ts";
import { toMs } from "../lib/format.ts";
import { dataColumns, isLoaded, type Row, rowMaker } from "./rows.ts";
import { viewAsOf } from "./selection.ts";
import { rangedFilter, type View } from "./view.ts";

/** The search service, with the session's token. */
export const search = createClient(SearchService, transport);

/** The number of rows to load at a time. */
export const PAGE_SIZE = 100;
/** The table stops here. An export has the rest. */
const MAX_ROWS = 10_000;
/** Going back from an event shows the same rows. */
const STALE_MS = 30_000;
const LIVE_REFRESH_MS = 5000;
/** An empty time range, for a search that has nothing to read. */
const NO_EVENTS = "time >= now AND time < now";

/** The request that searches or exports a view. */
export function requestOf(view: View): { filter: string; orderBy: string; allowPartial: boolean } {
  return {
    filter: rangedFilter(view),
    orderBy: view.isOldestFirst ? "time" : "time desc",
    allowPartial: true,
  };
}

/** When a search ran. */
export interface SearchTime {
  /** In epoch milliseconds, by the server's clock, from which the browser's may differ. */
  readonly now: number;
  /** Some events that were received by then may not have been stored yet. */
  readonly storingBehind: boolean;
}

/** Reads the time for a new search, and waits briefly until the events that were received by then are stored. */
export async function readSearchTime(signal: AbortSignal): Promise<SearchTime> {
  const { searchTime, storingBehind } = await search.searchEvents(
    { filter: NO_EVENTS, summaries: [Summary.NONE], allowPartial: true, waitForStoring: true },
    { signal },
  );
  return { now: toMs(searchTime ?? Date.now()), storingBehind };
}

interface PageParam {
  readonly pageToken: string;
  /** Undefined for the first page. */
  readonly time?: SearchTime;
}

/**
 * The pages of matching events, all as of one time. A page with `searchedTo` was ended by the server's time budget, and
 * may be empty.
 */
export function useEventPages(view: View, enabled = true) {
  const paths = dataColumns(view.columns);
  return useInfiniteQuery({
    queryKey: ["events", "rows", requestOf(view), paths],
    enabled,
    initialPageParam: { pageToken: "" } as PageParam,
    async queryFn({ pageParam, signal }) {
      const time = pageParam.time ?? (await readSearchTime(signal));
      const request = { ...requestOf(viewAsOf(view, time.now)), pageToken: pageParam.pageToken };
      const { events, nextPageToken, searchedTo } = await (paths.length > 0
        ? pageWithData(request, signal)
        : search.searchEvents(
            { ...request, pageSize: PAGE_SIZE, summaries: [Summary.NONE], withPreview: true },
            { signal },
          ));
      return { rows: events.map(rowMaker(paths)), nextPageToken, searchedTo, time, loadedAt: Date.now() };
    },
    getNextPageParam: ({ nextPageToken, time }, pages): PageParam | undefined =>
      nextPageToken !== "" && pages.reduce((sum, { rows }) => sum + rows.length, 0) < MAX_ROWS
        ? { pageToken: nextPageToken, time }
        : undefined,
    staleTime: STALE_MS,
    refetchOnMount: (query) => !hasScanned(query),
    structuralSharing: false,
  });
}

/** The time of the search whose rows are shown for a view. Undefined until it has answered. */
export function useSearchTime(view: View): SearchTime | undefined {
  return useEventPages(view, false).data?.pages[0]?.time;
}

/**
 * The number of events that a search's pages and its export have. The histogram's total can differ from it while events
 * arrive, but comes from rollups, which cannot leave those events out. Undefined until they are counted.
 */
export function useExactCount(
  view: View,
  time: SearchTime | undefined,
  enabled: boolean,
): bigint | undefined {
  const filter = time && rangedFilter(viewAsOf(view, time.now));
  const { data } = useQuery({
    queryKey: ["events", "count", filter],
    enabled: enabled && filter !== undefined,
    queryFn: ({ signal }) =>
      search.searchEvents(
        { filter: filter!, pageSize: 1, summaries: [Summary.HISTOGRAM, Summary.TOTAL] },
        { signal },
      ),
    staleTime: "static",
  });
  return data?.total?.exactCount;
}

/** Fills in the payload columns that were added after these rows arrived, for as many as the first page of a search has. */
export function useAddedColumns(view: View, rows: readonly Row[]): readonly Row[] {
  const paths = dataColumns(view.columns);
  const isComplete = (row: Row): boolean => !row.event || paths.every((path) => isLoaded(row, path));
  const request = requestOf({ ...view, isLive: false, from: "all", to: "", isOldestFirst: false });
  const { data } = useQuery({
    queryKey: ["events", "added columns", request, paths],
    enabled: !rows.every(isComplete),
    async queryFn({ signal }) {
      const { events } = await pageWithData({ ...request, pageToken: "" }, signal);
      return events.map(rowMaker(paths));
    },
    staleTime: STALE_MS,
    structuralSharing: false,
  });
  const found = new Map(data?.map((row) => [row.key, row]));
  return rows.map((row) => (isComplete(row) ? row : (found.get(row.key) ?? row)));
}

/** Forgets the results of earlier searches, because a live tail shows newer events than they have. */
export function forgetSearches(): void {
  queryClient.removeQueries({ queryKey: ["events", "rows"] });
  void queryClient.invalidateQueries({ queryKey: ["events", "summaries"], refetchType: "none" });
}

/** Runs the page's queries again. A scan starts over, because refetching its pages would show no progress. */
export function refreshEvents(): void {
  void queryClient.resetQueries({ queryKey: ["events", "rows"], predicate: hasScanned });
  void queryClient.invalidateQueries({ queryKey: ["events"] }, { cancelRefetch: false });
}

function hasScanned({ state }: { readonly state: { readonly data: unknown } }): boolean {
  const data = state.data as InfiniteData<Pick<SearchEventsResponse, "searchedTo">> | undefined;
  return data?.pages.some(({ searchedTo }) => searchedTo !== undefined) ?? false;
}

/** Searches omit payloads, so this reads the first batch of an export instead. */
async function pageWithData(
  request: ReturnType<typeof requestOf> & { pageToken: string },
  signal: AbortSignal,
): Promise<Pick<SearchEventsResponse, "events" | "nextPageToken" | "searchedTo">> {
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

/**
 * Summaries of the matching events. Partial ones are shown at once, and replaced if the server can complete them within
 * its statement timeout. The query fails with the server's message if the first summary is missing.
 */
export function useSummaries(view: View, ...summaries: readonly Summary[]) {
  const filter = rangedFilter(view);
  const optionsOf = (allowPartial: boolean) =>
    queryOptions({
      queryKey: ["events", "summaries", filter, summaries, allowPartial],
      async queryFn({ signal }) {
        const request = { filter, pageSize: 1, summaries: [...summaries], allowPartial };
        const response = await search.searchEvents(request, { signal });
        const missing = response.missing.find(({ summary }) => summary === summaries[0]);
        if (missing !== undefined) throw new Error(missing.message);
        return response;
      },
      staleTime: STALE_MS,
    });
  const first = useQuery({
    ...optionsOf(true),
    placeholderData: (previous) => previous,
    refetchInterval: view.isLive && LIVE_REFRESH_MS,
  });
  const isPartial =
    !view.isLive && !first.isPlaceholderData && (first.data?.partialSummaries.length ?? 0) > 0;
  const complete = useQuery({ ...optionsOf(false), enabled: isPartial });
  return isPartial && complete.isSuccess ? complete : first;
}

/** The time from which a summary counts events; undefined if it is complete. */
export function countedSince(response: SearchEventsResponse | undefined, kind: Summary) {
  return response?.partialSummaries.find(({ summary }) => summary === kind)?.startTime;
}
