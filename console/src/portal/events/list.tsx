import "../../admin/admin.css";
import "../../events/events.css";

import { Radio, RotateCw } from "lucide-react";
import { use, useEffect, useMemo } from "react";
import { Link } from "wouter";

import { ListSearch } from "../../admin/list-search.tsx";
import { LiveResults } from "../../events/live-results.tsx";
import { refreshEvents } from "../../events/queries.ts";
import { Results } from "../../events/results.tsx";
import { TimePicker } from "../../events/time-picker.tsx";
import { lastSearch, type View, viewOf } from "../../events/view.ts";
import { and, equals, problemsOf, quote } from "../../filter/conditions.ts";
import { href, setParams, useParams, useUrlState } from "../../lib/url-state.ts";
import { Button } from "../../ui/button.tsx";
import { EmptyState, Notice } from "../../ui/feedback.tsx";
import { Select } from "../../ui/forms/fields.tsx";
import { Message } from "../../ui/message.tsx";
import { Page } from "../../ui/page.tsx";
import { AccountContext } from "../account.tsx";
import { useCatalogue } from "../queries.ts";

const COLUMNS = ["type", "subject", "payload"];

/** Searches the tenant's events, or follows them live. */
export default function EventsPage() {
  const params = useParams();
  useEffect(() => lastSearch.set(params.toString()), [params]);
  const [type, setType] = useUrlState("type");
  const [text] = useUrlState("filter");
  // Anything without a comparison is searched as it is, so that an ID needs no quotes.
  const typed = text === "" || /[=<>]|:\*|\sIN\s*\(|^".*"$/.test(text) ? text : quote(text);
  const [problem] = problemsOf(typed, use(AccountContext).name);
  const view = useMemo<View>(
    () => ({
      ...viewOf(params),
      filter: and(type && equals("type", type), typed),
      from: params.get("from") ?? "all",
      asOf: "",
      columns: COLUMNS,
    }),
    [params, type, typed],
  );
  const types = new Set([...(useCatalogue().data ?? []).map((each) => each.type), type]);
  types.delete("");
  const options = [
    { value: "", label: "All types" },
    ...[...types].map((value) => ({ value, label: value })),
  ];
  const live = (
    <Button
      icon={Radio}
      className="live-switch"
      role="switch"
      aria-checked={view.isLive}
      onClick={() => setParams({ live: view.isLive ? undefined : "1" })}
    >
      Live
    </Button>
  );
  return (
    <Page
      fill
      title="Events"
      description="What happened in your account. Open an event to see where it went."
      actions={live}
    >
      <div className="admin-toolbar" role="search">
        <ListSearch param="filter" label="Search events" placeholder="An ID, any text, or data.total > 100" />
        <Select hideLabel label="Event type" options={options} value={type} onChange={setType} />
        {!view.isLive && <TimePicker view={view} />}
      </div>
      {text.startsWith("msg_") && (
        <Notice>
          This looks like a webhook-id.{" "}
          <Link href={href("/deliveries", { "webhook-id": text })}>Find its delivery</Link>
        </Notice>
      )}
      {problem !== undefined ? (
        <Notice tone="danger">
          <Message text={problem.message} /> To search for the text itself, put it in quotes.
        </Notice>
      ) : view.isLive ? (
        <LiveResults view={view} title="Live" />
      ) : (
        <Results
          key={params.toString()}
          view={view}
          controls={
            <Button size="small" variant="ghost" icon={RotateCw} label="Refresh" onClick={refreshEvents} />
          }
          beforeFirstEvent={
            <EmptyState title="No events yet">
              Events appear here as they happen, with or without an endpoint.
            </EmptyState>
          }
        />
      )}
    </Page>
  );
}
