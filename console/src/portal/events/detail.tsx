import "../../event/event.css";

import { fromJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";

import { attributeOf, dataOf, type Event, SearchService } from "#sdk/index.ts";
import { BytesBlock, DownloadButton } from "../../admin/bytes.tsx";
import { DetailPage } from "../../admin/navigation.tsx";
import { OtherTimes } from "../../event/other-times.tsx";
import { timeOf } from "../../events/rows.ts";
import { lastSearch } from "../../events/view.ts";
import { equals } from "../../filter/conditions.ts";
import { indentJson } from "../../lib/json.ts";
import { href, useParams } from "../../lib/url-state.ts";
import { CodeBlock, Details } from "../../ui/details.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { Time } from "../../ui/time.tsx";
import { Whereabouts } from "./whereabouts.tsx";

/** One event, and what became of it at each endpoint. */
export default function EventPage() {
  const params = useParams();
  const [name, timeText] = [params.get("name") ?? "", params.get("time")];
  const time = timeText === null ? undefined : fromJson(TimestampSchema, timeText);
  const query = useQuery(SearchService.method.getEvent, { name, time });
  return (
    <DetailPage
      title={query.data?.event?.cloudEvent?.type ?? "Event"}
      parent={{
        label: "Events",
        href: href("/events", Object.fromEntries(new URLSearchParams(lastSearch.get()))),
      }}
    >
      <Loaded query={query}>
        {({ event, otherTimes }) =>
          event && (
            <>
              <OtherTimes name={name} times={otherTimes} />
              {event.eraseTime && (
                <Notice>
                  This event's data was erased <Time value={event.eraseTime} relative />.
                </Notice>
              )}
              <div className="columns">
                <Whereabouts event={event} time={time} canSend={otherTimes.length === 0} />
                <div className="stack">
                  <Attributes event={event} />
                  <Data event={event} />
                </div>
              </div>
            </>
          )
        }
      </Loaded>
    </DetailPage>
  );
}

function Attributes({ event }: { readonly event: Event }) {
  const { id = "", type = "", source = "" } = event.cloudEvent ?? {};
  const subject = attributeOf(event.cloudEvent, "subject");
  return (
    <Panel title="Event">
      <Details
        items={[
          ["ID", <code>{id}</code>],
          ["Type", <Link href={href("/reference", { type })}>{type}</Link>],
          [
            "Subject",
            subject && <Link href={href("/events", { filter: equals("subject", subject) })}>{subject}</Link>,
          ],
          ["Source", source],
          ["Time", <Time value={timeOf(event)} precise />],
        ]}
      />
    </Panel>
  );
}

function Data({ event: { cloudEvent } }: { readonly event: Event }) {
  const bytes = dataOf(cloudEvent);
  if (bytes === undefined) return null;
  const text = cloudEvent?.data.case === "textData" ? cloudEvent.data.value : undefined;
  return (
    <Panel title="Data" actions={<DownloadButton bytes={bytes} fileName="data" />}>
      {text === undefined ? (
        <BytesBlock label="Data" bytes={bytes} />
      ) : (
        <CodeBlock highlight label="Data" text={indentJson(text)} />
      )}
    </Panel>
  );
}
