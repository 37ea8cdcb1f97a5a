import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Check, Clock, X } from "lucide-react";
import { Link } from "wouter";

import { notesOn } from "#frontend/deliveries/notes.ts";
import { type ChainEvent, SearchService } from "#sdk/index.ts";
import { deliveriesIn, hasLinks, stopsOf } from "#frontend/journey/chain.ts";
import { eventHref, timeOf } from "../events/rows.ts";
import { href } from "../lib/url-state.ts";
import { RetryButton } from "../subscriptions/retry-button.tsx";
import { Badge, Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { refreshDelayOf } from "./chain-refresh.ts";

const LOOKS = {
  done: { Icon: Check, tone: "success" },
  scheduled: { Icon: Clock, tone: "info" },
  waiting: { Icon: Clock, tone: "warning" },
  stopped: { Icon: X, tone: "danger" },
} as const;
/** The tree still shows the others. */
const MAX_STOPS = 5;

/** What led to a stored event and what followed from it. It shows nothing for an event that is in no chain. */
export function Chain(request: { readonly name: string; readonly time: Timestamp | undefined }) {
  const query = useQuery(SearchService.method.getEventChain, request, {
    refetchInterval: ({ state: { data } }) => (data ? refreshDelayOf(data, Date.now()) : 15_000),
    // Someone else may have retried a delivery of a chain that had ended.
    refetchOnWindowFocus: true,
  });
  if (query.data === undefined ? !query.error : !hasLinks(query.data)) return null;
  return (
    <Panel title="Chain" description="What led to this event, and what followed from it" query={query}>
      {(chain) => (
        <div className="stack chain">
          {stopsOf(chain)
            .slice(0, MAX_STOPS)
            .map(({ name, text, progress, delivery }, index) => (
              <Notice
                key={`${name} ${index}`}
                tone={LOOKS[progress].tone}
                action={delivery && <RetryButton delivery={delivery} size="small" />}
              >
                <div>{text}</div>
                {delivery && <div>{notesOn(delivery).join(" ")}</div>}
              </Notice>
            ))}
          <Trees events={chain.events} />
          {chain.notes.map((note) => (
            <p key={note} className="muted">
              {note}
            </p>
          ))}
        </div>
      )}
    </Panel>
  );
}

/** Nests events that are listed depth first. */
function Trees({ events }: { readonly events: readonly ChainEvent[] }) {
  const tops = events.flatMap(({ depth }, index) => (depth === events[0]?.depth ? index : []));
  if (tops.length === 0) return null;
  return (
    <ol>
      {tops.map((top, index) => (
        <li key={top}>
          <Item item={events[top]!} />
          <Trees events={events.slice(top + 1, tops[index + 1])} />
        </li>
      ))}
    </ol>
  );
}

function Item({ item }: { readonly item: ChainEvent }) {
  const { event, depth, requested, unattached } = item;
  if (event === undefined) return null;
  return (
    <>
      <div className="row chain-event">
        <Link href={eventHref(event)} aria-current={requested ? "page" : undefined}>
          {event.cloudEvent?.type}
        </Link>
        <small className="muted">
          {event.cloudEvent?.source} · <Time value={timeOf(event)} precise />
        </small>
        {requested && <Badge tone="info">This event</Badge>}
        {unattached && depth === 0 && <Badge tone="warning">Unattached</Badge>}
      </div>
      <div className="row chain-deliveries">
        {deliveriesIn(item).map(({ name, text, progress }) => {
          const { Icon, tone } = LOOKS[progress];
          return (
            <Link key={name} className={`row tone-${tone}`} href={href("/subscriptions", { name })}>
              <Icon /> {text}
            </Link>
          );
        })}
      </div>
    </>
  );
}
