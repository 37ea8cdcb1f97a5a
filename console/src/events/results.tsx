import { useQuery } from "@connectrpc/connect-query";
import { Play, Search, SearchX, Square } from "lucide-react";
import { type ReactNode, useEffect, useMemo, useRef, useState } from "react";

import { SearchService, Summary, type Total } from "#sdk/index.ts";
import { queryClient } from "../api/client.ts";
import { formatCount, plural } from "../lib/format.ts";
import { createStore, useStore } from "../lib/store.ts";
import { setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { EmptyState, Notice, Skeleton } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { PAGE_SIZE, refreshEvents, useEventPages, useExactCount } from "./queries.ts";
import { EventTable } from "./table.tsx";
import { type View } from "./view.ts";

/** The selection outlives the page, so that going back from an event returns to its row. */
const selection = createStore<string | undefined>(undefined);

/** An export cannot hold more events than this, so counting them a second time would not help to check it. */
const MAX_EXACT_COUNT = 1_000_000n;

interface ResultsProps {
  readonly view: View;
  /** The total of the view's histogram, which may include events that arrived during the search. */
  readonly total?: Total | undefined;
  /** More controls for the panel's header. */
  readonly controls?: ReactNode;
  /** Shown if there are no events at all. */
  readonly beforeFirstEvent: ReactNode;
}

/**
 * The table of events that match a view. It loads more as the user scrolls. If the server has to scan, rows appear
 * as they are found, and the user can stop the scan.
 */
export function Results({ view, total, controls, beforeFirstEvent }: ResultsProps) {
  const query = useEventPages(view);
  const { data, hasNextPage, isFetching, isError, fetchNextPage } = query;
  const rows = useMemo(() => data?.pages.flatMap((page) => page.rows) ?? [], [data]);
  const scroller = useRef<HTMLDivElement>(null);
  const selected = useStore(selection);
  const last = data?.pages.at(-1);
  const [wanted, setWanted] = useState(PAGE_SIZE);
  // A scan is identified by its first page, so running the search again is not affected by an earlier stop.
  const [stoppedScan, setStoppedScan] = useState<object>();
  const isStopped = data !== undefined && stoppedScan === data.pages[0];
  const searchedTo = hasNextPage ? last?.searchedTo : undefined;
  const isScanning = searchedTo !== undefined && rows.length < wanted && !isStopped && !isError;
  const pages = data?.pages.length;
  useEffect(() => {
    if (isScanning && !isFetching) void fetchNextPage({ cancelRefetch: false });
  }, [isScanning, isFetching, fetchNextPage, pages]);
  const loadMore = (): void => {
    setStoppedScan(undefined);
    setWanted(rows.length + PAGE_SIZE);
    void fetchNextPage({ cancelRefetch: false });
  };
  const stop = (): void => {
    setStoppedScan(data?.pages[0]);
    void queryClient.cancelQueries({ queryKey: ["events", "rows"] });
  };

  const time = data?.pages[0]?.time;
  const isWorthCounting = total?.exactCount !== undefined && total.exactCount <= MAX_EXACT_COUNT;
  const exactCount = useExactCount(view, time, hasNextPage && isWorthCounting);

  let description: ReactNode =
    exactCount === undefined ? total && describeTotal(total) : plural(exactCount, "event");
  if (last?.nextPageToken === "") description = plural(rows.length, "event");
  else if (last !== undefined && !hasNextPage)
    description = `Showing the first ${formatCount(rows.length)}. Export to get the rest.`;
  else if (searchedTo !== undefined)
    description = (
      <>
        {formatCount(rows.length)} found. Searched {view.isOldestFirst ? "up" : "back"} to{" "}
        <Time value={searchedTo} />.
      </>
    );
  const actions = (
    <>
      {searchedTo !== undefined && (
        <Button size="small" icon={isScanning ? Square : Play} onClick={isScanning ? stop : loadMore}>
          {isScanning ? "Stop" : "Continue"}
        </Button>
      )}
      {controls}
    </>
  );
  const empty =
    searchedTo === undefined ? (
      <NoResults view={view} beforeFirstEvent={beforeFirstEvent} />
    ) : (
      <EmptyState icon={Search} title={isScanning ? "Searching…" : "No matching events so far"}>
        This filter has to check many events. A shorter time range makes it faster.
      </EmptyState>
    );
  return (
    <Panel
      title="Results"
      className="events-results"
      description={description}
      actions={actions}
      flush
      query={{
        data,
        error: query.error,
        refetch: refreshEvents,
        dataUpdatedAt: data?.pages[0]?.loadedAt ?? 0,
      }}
    >
      {() => (
        <>
          {time?.storingBehind && (
            <Notice tone="warning">
              Storing was behind during this search, so recent events may be missing here. An export includes
              those that have been stored since.
            </Notice>
          )}
          {rows.length === 0 ? (
            empty
          ) : (
            <EventTable
              rows={rows}
              columns={view.columns}
              scroller={scroller}
              selected={selected}
              onSelect={selection.set}
              order={{
                isOldestFirst: view.isOldestFirst,
                toggle: () => setParams({ order: view.isOldestFirst ? undefined : "oldest" }),
              }}
              onNearEnd={hasNextPage && !isFetching && !isError && !isStopped ? loadMore : undefined}
            />
          )}
        </>
      )}
    </Panel>
  );
}

function describeTotal({ count, capped, exactCount }: Total): string {
  return capped && exactCount === undefined
    ? `More than ${formatCount(count - 1n)} events`
    : `About ${plural(exactCount ?? count, "event")}`;
}

function NoResults({ view, beforeFirstEvent }: ResultsProps) {
  const anyEvent = useQuery(SearchService.method.searchEvents, { pageSize: 1, summaries: [Summary.NONE] });
  if (anyEvent.isPending) return <Skeleton />;
  if (anyEvent.data?.events.length === 0) return beforeFirstEvent;
  const actions = (
    <div className="row">
      {view.filter !== "" && (
        <Button onClick={() => setParams({ filter: undefined })}>Clear the filter</Button>
      )}
      {view.from !== "all" && (
        <Button onClick={() => setParams({ from: "all", to: undefined, asof: undefined })}>
          Search all time
        </Button>
      )}
    </div>
  );
  return (
    <EmptyState icon={SearchX} title="No matching events" action={actions}>
      Try a wider time range or fewer conditions.
    </EmptyState>
  );
}
