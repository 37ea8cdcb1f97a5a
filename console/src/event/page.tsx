import "./event.css";

import { fromJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { FileQuestion } from "lucide-react";
import { Suspense, useEffect } from "react";
import { useLocation } from "wouter";

import { attributeOf, SearchService, Severity, weirErrorOf } from "#sdk/index.ts";
import { useMissingScope } from "../auth/session.ts";
import { TypeWarnings } from "../event-types/warnings.tsx";
import { lastSearch } from "../events/view.ts";
import { useKeys } from "../lib/keys.ts";
import { href, useParams } from "../lib/url-state.ts";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { SeverityLabel } from "../ui/severity.tsx";
import { CopyAsMenu, TraceLink } from "./actions.tsx";
import { Attributes } from "./attributes.tsx";
import { Chain } from "./chain.tsx";
import { isUnfinished, Journey } from "./journey.tsx";
import { Neighbours } from "./neighbours.tsx";
import { NotDelivered } from "./not-delivered.tsx";
import { OtherTimes } from "./other-times.tsx";
import { Payload } from "./payload.tsx";
import { SendButton } from "./send-button.tsx";

/** One event: its chain, attributes, payload, journey and neighbours. */
export default function EventPage() {
  const [, navigate] = useLocation();
  const { name, time, position } = requestOf(useParams());
  const stored = useQuery(SearchService.method.getEvent, { name, time });
  const cannotReadAll = useMissingScope("events.read");
  const readsAll = cannotReadAll === undefined;
  const journey = useQuery(
    SearchService.method.getEventJourney,
    { name, time, position },
    {
      enabled: readsAll,
      refetchInterval: ({ state }) => (state.data !== undefined && isUnfinished(state.data) ? 2000 : 15_000),
    },
  );
  const isMissing = weirErrorOf(stored.error)?.reason === "EVENT_NOT_FOUND";
  const isStoredNow = isMissing && journey.data?.stations.some(({ station }) => station.case === "stored");
  const { refetch } = stored;
  useEffect(() => {
    if (isStoredNow) void refetch();
  }, [isStoredNow, refetch]);

  const back = href("/events", Object.fromEntries(new URLSearchParams(lastSearch.get())));
  useKeys({ Escape: () => navigate(back) });

  const event = stored.data?.event;
  const known = event ?? journey.data?.event;
  const subject = attributeOf(event?.cloudEvent, "subject");
  const actions = (
    <>
      <Suspense>{known?.cloudEvent && <TraceLink event={known.cloudEvent} />}</Suspense>
      {event?.cloudEvent && <CopyAsMenu event={event} />}
      <SendButton />
    </>
  );
  return (
    <Page
      title={known?.cloudEvent?.type ?? "Event"}
      parent={{ label: "Events", href: back }}
      status={
        known &&
        known.severity !== Severity.UNSPECIFIED && (
          <span className="badge tone-neutral">
            <SeverityLabel severity={known.severity} />
          </span>
        )
      }
      actions={actions}
    >
      <OtherTimes name={name} times={stored.data?.otherTimes ?? []} />
      {readsAll && event && !event.eraseTime && <TypeWarnings event={event} />}
      {readsAll && event && <Chain name={name} time={time} />}
      <div className="event-layout">
        <div className="stack">
          {isMissing ? (
            <Panel title="Attributes">
              {known && <Attributes event={known} />}
              {readsAll ? (
                <EmptyState icon={FileQuestion} title="This event is not stored">
                  The journey shows what Weir knows about <code>{name}</code>.
                </EmptyState>
              ) : (
                <EmptyState
                  icon={FileQuestion}
                  title="This event is not stored, or your token may not read its type"
                />
              )}
            </Panel>
          ) : (
            <Panel title="Attributes" query={stored}>
              {(data) => data.event && <Attributes event={data.event} />}
            </Panel>
          )}
          {event && <Payload key={`${name} ${event.timeText}`} event={event} />}
        </div>
        <div className="stack">
          {readsAll ? (
            <Panel title="Journey" query={journey}>
              {(data) => <Journey journey={data} />}
            </Panel>
          ) : (
            <Panel title="Journey">
              <p className="muted">The journey and the chain are not shown. {cannotReadAll}</p>
            </Panel>
          )}
          {event && journey.data && <NotDelivered event={event} time={time} journey={journey.data} />}
          {event && subject !== undefined && <Neighbours event={event} subject={subject} />}
        </div>
      </div>
    </Page>
  );
}

/** Reads the event's name, and optionally its time and position, from the URL. Throws if the time is invalid. */
function requestOf(params: URLSearchParams) {
  const [time, topic, partition, offset] = ["time", "topic", "partition", "offset"].map(
    (name) => params.get(name) ?? "",
  );
  const hasPosition = /^\d{1,9}:\d{1,18}$/.test(`${partition}:${offset}`);
  return {
    name: params.get("name") ?? "",
    time: time ? fromJson(TimestampSchema, time) : undefined,
    position: hasPosition
      ? { topic: topic ?? "", partition: Number(partition), offset: BigInt(offset ?? 0) }
      : undefined,
  };
}
