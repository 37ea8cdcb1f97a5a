import { useQuery } from "@connectrpc/connect-query";
import { SearchX } from "lucide-react";
import { useMemo, useRef } from "react";

import { SearchService, Summary, type Total } from "#sdk/index.ts";
import { formatCount, plural } from "../lib/format.ts";
import { createStore, useStore } from "../lib/store.ts";
import { setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { EmptyState, Skeleton } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { ColumnPicker } from "./column-picker.tsx";
import { FirstEventGuide } from "./first-event.tsx";
import { useEventPages } from "./queries.ts";
import { EventTable } from "./table.tsx";
import { type View } from "./view.ts";

/** The selection outlives the page, so that going back from an event returns to its row. */
const selection = createStore<string | undefined>(undefined);

/** The table of events that match a view. It loads more as the user scrolls. */
export function Results({ view, total }: { readonly view: View; readonly total: Total | undefined }) {
  const query = useEventPages(view);
  const { data, hasNextPage, isFetching, isError, fetchNextPage } = query;
  const rows = useMemo(() => data?.pages.flatMap((page) => page.rows) ?? [], [data]);
  const scroller = useRef<HTMLDivElement>(null);
  const selected = useStore(selection);
  const isCutOff = data !== undefined && !hasNextPage && data.pages.at(-1)?.nextPageToken !== "";
  const count = total?.capped
    ? `More than ${formatCount(total.count - 1n)} events`
    : total && plural(total.count, "event");
  return (
    <Panel
      title="Results"
      className="events-results"
      description={
        isCutOff ? `Showing the first ${formatCount(rows.length)}. Export to get the rest.` : count
      }
      actions={<ColumnPicker columns={view.columns} />}
      flush
      query={query}
    >
      {() =>
        rows.length === 0 ? (
          <NoResults view={view} />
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
            onNearEnd={
              hasNextPage && !isFetching && !isError
                ? () => void fetchNextPage({ cancelRefetch: false })
                : undefined
            }
          />
        )
      }
    </Panel>
  );
}

function NoResults({ view }: { readonly view: View }) {
  const anyEvent = useQuery(SearchService.method.searchEvents, { pageSize: 1, summaries: [Summary.NONE] });
  if (anyEvent.isPending) return <Skeleton />;
  if (anyEvent.data?.events.length === 0) return <FirstEventGuide />;
  const actions = (
    <div className="row">
      {view.filter !== "" && (
        <Button onClick={() => setParams({ filter: undefined })}>Clear the filter</Button>
      )}
      {view.from !== "all" && (
        <Button onClick={() => setParams({ from: "all", to: undefined })}>Search all time</Button>
      )}
    </div>
  );
  return (
    <EmptyState icon={SearchX} title="No matching events" action={actions}>
      Try a wider time range or fewer conditions.
    </EmptyState>
  );
}
