import { useQuery } from "@tanstack/react-query";
import { Link } from "wouter";

import { attributeOf, type Event, Summary } from "#sdk/index.ts";
import { Name } from "../admin/values.tsx";
import { search } from "../events/queries.ts";
import { eventHref, timeOf } from "../events/rows.ts";
import { and, equals, quote } from "../filter/conditions.ts";
import { formatDuration } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Panel } from "../ui/panel.tsx";
import { SeverityLabel } from "../ui/severity.tsx";

const EACH_SIDE = 4;

/** The events with the same subject, from any source, just before and after an event, oldest first. */
export function Neighbours({ event, subject }: { readonly event: Event; readonly subject: string }) {
  const filter = equals("subject", subject);
  const time = quote(attributeOf(event.cloudEvent, "time") ?? new Date(timeOf(event)).toISOString());
  const own = eventHref(event);
  const query = useQuery({
    queryKey: ["neighbours", own],
    async queryFn({ signal }) {
      const side = async (operator: string, orderBy: string): Promise<Event[]> => {
        const request = {
          filter: and(filter, `time ${operator} ${time}`),
          orderBy,
          pageSize: EACH_SIDE + 1,
          summaries: [Summary.NONE],
        };
        const { events } = await search.searchEvents(request, { signal });
        return events.filter((each) => eventHref(each) !== own).slice(0, EACH_SIDE);
      };
      const [before, after] = await Promise.all([side("<", "time desc"), side(">=", "time")]);
      return [...before.toReversed(), event, ...after];
    },
  });
  return (
    <Panel
      title="Same subject"
      description={subject}
      actions={<Link href={href("/events", { filter, from: "all" })}>View all</Link>}
      flush
      query={query}
    >
      {(events) => (
        <ol className="neighbours">
          {events.map((each) => {
            const [link, offset] = [eventHref(each), timeOf(each) - timeOf(event)];
            const { type = "", source = "" } = each.cloudEvent ?? {};
            return (
              <li key={link}>
                <Link href={link} aria-current={link === own ? "page" : undefined}>
                  <SeverityLabel severity={each.severity} />
                  <span className="neighbour-name">
                    <Name>{type}</Name>
                    {source !== event.cloudEvent?.source && <Name className="muted">{source}</Name>}
                  </span>
                  <span className="muted">
                    {link === own
                      ? "This event"
                      : `${formatDuration(Math.abs(offset))} ${offset < 0 ? "before" : "after"}`}
                  </span>
                </Link>
              </li>
            );
          })}
        </ol>
      )}
    </Panel>
  );
}
