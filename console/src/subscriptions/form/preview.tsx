import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Lock, SearchX } from "lucide-react";

import { SearchService, Summary, type Total } from "#sdk/index.ts";
import { Name, Text } from "../../admin/values.tsx";
import { useMissingScope } from "../../auth/session.ts";
import { timeOf } from "../../events/rows.ts";
import { and, problemsOf } from "../../filter/conditions.ts";
import { plural } from "../../lib/format.ts";
import { EmptyState } from "../../ui/feedback.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { Table } from "../../ui/table.tsx";
import { Time } from "../../ui/time.tsx";
import { KINDS } from "../destinations/kinds.ts";
import { ownEvents } from "../names.ts";
import { type Draft } from "../destinations/draft.ts";
import { useDebounced } from "../../lib/use-debounced.ts";

/** The newest stored events that match the filter, and the request for one of them. Both follow the form. */
export function Preview({ draft, tenant }: { readonly draft: Draft; readonly tenant: string | undefined }) {
  const debounced = useDebounced(draft.filter);
  const RequestPreview = draft.hasDestination && KINDS[draft.kind].Preview;
  const missing = useMissingScope("events.read");
  const isValid = problemsOf(debounced).length === 0;
  const query = useQuery(
    SearchService.method.searchEvents,
    {
      filter: and(ownEvents(debounced, tenant), "time >= now-24h"),
      pageSize: 12,
      summaries: [Summary.TOTAL],
    },
    { enabled: isValid && missing === undefined, refetchInterval: 5000, placeholderData: keepPreviousData },
  );
  return (
    <div className="stack">
      <Panel flush title="Matching events" description={isValid && describe(query.data?.total)}>
        {missing !== undefined && (
          <EmptyState icon={Lock} title="No preview">
            {missing}
          </EmptyState>
        )}
        {missing === undefined && !isValid && (
          <EmptyState icon={SearchX} title="The filter is not valid yet" />
        )}
        {missing === undefined && isValid && (
          <Loaded query={query}>
            {({ events }) => (
              <Table
                label="Matching events"
                rows={events}
                rowKey={({ position }) => `${position?.partition}:${position?.offset}`}
                columns={[
                  { header: "Type", cell: ({ cloudEvent }) => <Text>{cloudEvent?.type ?? ""}</Text> },
                  {
                    header: "Source",
                    width: 110,
                    cell: ({ cloudEvent }) => <Name className="muted">{cloudEvent?.source ?? ""}</Name>,
                  },
                  {
                    header: "Time",
                    width: 104,
                    align: "right",
                    cell: (event) => <Time value={timeOf(event)} relative />,
                  },
                ]}
                empty={
                  <EmptyState icon={SearchX} title="No recent event matches">
                    That is fine if the events have not been sent yet.
                  </EmptyState>
                }
              />
            )}
          </Loaded>
        )}
      </Panel>
      {RequestPreview && <RequestPreview draft={draft} events={query.data?.events ?? []} />}
    </div>
  );
}

function describe(total: Total | undefined): string {
  if (total === undefined) return "";
  return `${total.capped ? "More than 10,000 events" : plural(total.count, "event")} in the last 24 hours`;
}
