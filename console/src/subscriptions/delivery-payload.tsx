import { useQuery } from "@connectrpc/connect-query";
import { lazy, Suspense } from "react";

import { type Delivery } from "#gen/weir/v1/delivery_pb.ts";
import { SearchService, weirErrorOf } from "#sdk/index.ts";
import { useReadableTypes } from "../auth/session.ts";
import { Panel } from "../ui/panel.tsx";

// Its menus need the filter parser.
const Payload = lazy(async () => ({ default: (await import("../event/payload.tsx")).Payload }));

/** Loads a delivery's event. `whyMissing` is set if the token may not read it, or it is gone. */
export function useEventOf({ event: name, eventTime: time }: Delivery) {
  const types = useReadableTypes();
  const enabled = types?.length !== 0;
  const query = useQuery(SearchService.method.getEvent, { name, time }, { enabled });
  const whyMissing = !enabled
    ? "The event's subject and payload are not shown, because your token does not have the events.read scope."
    : weirErrorOf(query.error)?.reason === "EVENT_NOT_FOUND" &&
      `The event is no longer stored${types ? ", or your token may not read events of its type" : ""}.`;
  return { query, whyMissing };
}

/** The payload of a delivery's event, or why it cannot be shown. */
export function DeliveryPayload({ query, whyMissing }: ReturnType<typeof useEventOf>) {
  if (whyMissing)
    return (
      <Panel title="Payload">
        <p className="muted">{whyMissing}</p>
      </Panel>
    );
  if (query.data?.event === undefined)
    return (
      <Panel title="Payload" query={query}>
        {() => null}
      </Panel>
    );
  return (
    <Suspense>
      <Payload event={query.data.event} />
    </Suspense>
  );
}
