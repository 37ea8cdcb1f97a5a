import "./events.css";

import { Download, Forward, Radio, RotateCw, SearchX, Sigma } from "lucide-react";
import { lazy, Suspense, useEffect, useMemo, useState } from "react";

import { type SearchEventsResponse, Summary } from "#sdk/index.ts";
import { useMissingScope, useReadableTypes } from "../auth/session.ts";
import { SendButton } from "../event/send-button.tsx";
import { problemsOf, requiredTenant, withTenant } from "../filter/conditions.ts";
import { FilterBox } from "../filter/filter-box.tsx";
import { formatDuration, toMs } from "../lib/format.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { TenantPicker } from "../tenants/picker.tsx";
import { Button } from "../ui/button.tsx";
import { Chart, Legend } from "../ui/chart.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Message } from "../ui/message.tsx";
import { Page } from "../ui/page.tsx";
import { type Loadable, Panel } from "../ui/panel.tsx";
import { severityChartData } from "../ui/severity.tsx";
import { Time } from "../ui/time.tsx";
import { ColumnPicker } from "./column-picker.tsx";
import { Facets } from "./facets.tsx";
import { FirstEventGuide } from "./first-event.tsx";
import { LiveResults } from "./live-results.tsx";
import { countedSince, refreshEvents, requestOf, useSummaries } from "./queries.ts";
import { Results } from "./results.tsx";
import { SavedSearches } from "./saved-searches.tsx";
import { viewAsOf } from "./selection.ts";
import { TimePicker } from "./time-picker.tsx";
import { lastSearch, rangedFilter, type View, viewOf } from "./view.ts";

const ExportDialog = lazy(() => import("./export-dialog.tsx"));
const SendToDialog = lazy(() => import("./send-to-dialog.tsx"));
const StatsDialog = lazy(() => import("./stats-dialog.tsx"));

const ANY_TENANT = new Map([["", "Any tenant"]]);

/** Searches events, or follows them live. */
export default function EventsPage() {
  const params = useParams();
  const view = useMemo(() => viewOf(params), [params]);
  useEffect(() => lastSearch.set(params.toString()), [params]);
  const facets = useSummaries(view, Summary.FACETS);
  const volume = useSummaries(view, Summary.HISTOGRAM, Summary.TOTAL);
  const [isExporting, setExporting] = useState(false);
  const [isSending, setSending] = useState(false);

  const run = (filter: string): void => {
    if (filter === view.filter) refreshEvents();
    else setParams({ filter });
  };
  const columnPicker = <ColumnPicker columns={view.columns} />;
  const problem = problemsOf(rangedFilter(view))[0]?.message;
  const whyNotAll = view.isLive ? "Turn off the live tail first." : problem;
  const cannotReadAll = useMissingScope("events.read");
  const readableTypes = useReadableTypes();
  const expected = volume.data?.histogram?.buckets.reduce((sum, { count }) => sum + Number(count), 0) ?? 0;
  const actions = (
    <>
      <SavedSearches />
      <Button
        variant="ghost"
        icon={Sigma}
        disabledReason={whyNotAll}
        onClick={() => setParams({ stats: "1" }, { replace: true })}
      >
        Group and sum
      </Button>
      <Button variant="ghost" icon={Download} disabledReason={whyNotAll} onClick={() => setExporting(true)}>
        Export
      </Button>
      <Button
        variant="ghost"
        icon={Forward}
        scope="subscriptions.write"
        disabledReason={cannotReadAll ?? whyNotAll}
        onClick={() => setSending(true)}
      >
        Send these to…
      </Button>
      <SendButton />
    </>
  );
  return (
    <Page title="Events" actions={actions} fill>
      <div className="events-toolbar" role="search">
        <FilterBox
          label="Filter"
          value={view.filter}
          facets={facets.data?.facets}
          onSubmit={run}
          onLeave={(filter) => filter !== view.filter && setParams({ filter })}
        />
        <TenantPicker
          value={requiredTenant(view.filter)}
          others={ANY_TENANT}
          onChange={(tenant) => setParams({ filter: withTenant(view.filter, tenant) })}
        />
        <TimePicker view={view} />
        <Button
          icon={RotateCw}
          label="Run the search"
          busy={!view.isLive && volume.isFetching}
          onClick={refreshEvents}
        />
        <Button
          icon={Radio}
          className="live-switch"
          role="switch"
          aria-checked={view.isLive}
          onClick={() => setParams({ live: view.isLive ? undefined : "1", asof: undefined })}
        >
          Live
        </Button>
      </div>
      {readableTypes && (
        <Notice tone="neutral">Your token can read only these types: {readableTypes.join(", ")}</Notice>
      )}
      {view.asOf !== "" && <AsOfNotice asOf={view.asOf} />}
      {problem !== undefined ? (
        <EmptyState icon={SearchX} title="Correct the search to see events">
          <Message text={problem} />
        </EmptyState>
      ) : (
        <div className="events-layout">
          <VolumePanel view={view} query={volume} />
          {view.isLive ? (
            <LiveResults view={view} title="Live tail" controls={columnPicker} />
          ) : (
            <Results
              key={JSON.stringify(requestOf(view))}
              view={view}
              controls={columnPicker}
              beforeFirstEvent={
                readableTypes ? <EmptyState title="No events of these types" /> : <FirstEventGuide />
              }
              total={
                volume.isPlaceholderData || countedSince(volume.data, Summary.TOTAL)
                  ? undefined
                  : volume.data?.total
              }
            />
          )}
          <Panel title="Fields" className="events-facets" flush query={facets} hideAge>
            {(data) => (
              <Facets facets={data.facets} since={countedSince(data, Summary.FACETS)} filter={view.filter} />
            )}
          </Panel>
        </div>
      )}
      <Suspense>
        {isExporting && whyNotAll === undefined && (
          <ExportDialog view={view} onClose={() => setExporting(false)} />
        )}
        {params.has("stats") && <StatsDialog view={view} expected={expected} />}
        {isSending && <SendToDialog view={view} onClose={() => setSending(false)} />}
      </Suspense>
    </Page>
  );
}

function AsOfNotice({ asOf }: { readonly asOf: string }) {
  const ms = Date.parse(asOf);
  const action = (
    <Button size="small" onClick={() => setParams({ asof: undefined })}>
      Include them
    </Button>
  );
  return (
    <Notice tone="neutral" action={action}>
      Events that Weir received after {Number.isNaN(ms) ? asOf : <Time value={ms} />} are left out.
    </Notice>
  );
}

function VolumePanel({
  view,
  query,
}: {
  readonly view: View;
  readonly query: Loadable<SearchEventsResponse>;
}) {
  const histogram = query.data?.histogram;
  const data = useMemo(() => histogram && severityChartData(histogram), [histogram]);
  const since = countedSince(query.data, Summary.HISTOGRAM);
  const zoom = (startMs: number, endMs: number): void => {
    // The first and the last bar can reach beyond the range that was counted.
    const counted = viewAsOf(view, toMs(query.data?.searchTime ?? Date.now()));
    // The last bar can also reach past the last year that a filter can name.
    const end = new Date(endMs).getUTCFullYear() > 9999 ? undefined : new Date(endMs).toISOString();
    setParams({
      from: Date.parse(counted.from) > startMs ? counted.from : new Date(startMs).toISOString(),
      to: Date.parse(counted.to) < endMs ? counted.to : end,
      live: undefined,
    });
  };
  return (
    <Panel
      title="Volume"
      className="events-volume"
      description={
        <>
          {since && (
            <>
              Counted only since <Time value={since} />.{" "}
            </>
          )}
          {data && `Events per ${formatDuration(data.intervalMs)}. Drag to zoom.`}
        </>
      }
      actions={data && <Legend series={data.series} />}
      query={query}
    >
      {() =>
        data ? (
          <Chart label="Events over time by severity" data={data} height={116} onZoom={zoom} />
        ) : (
          <p className="muted">No events in {since ? "the part that was counted" : "this time range"}.</p>
        )
      }
    </Panel>
  );
}
