import { useQuery } from "@connectrpc/connect-query";
import { Send } from "lucide-react";

import { type Delivery, DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { LIVE } from "../admin/clients.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, setListParams, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { Count, EventName, humanize, labelOf, Text } from "../admin/values.tsx";
import { useUrlState } from "../lib/url-state.ts";
import { Badge, EmptyState, type Tone } from "../ui/feedback.tsx";
import { Segmented } from "../ui/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

const STATES = [
  { value: "", label: "All", state: DeliveryState.UNSPECIFIED },
  ...(["PENDING", "RETRYING", "FAILED", "DELIVERED", "CANCELLED", "COALESCED"] as const).map((key) => ({
    value: key.toLowerCase(),
    label: humanize(key),
    state: DeliveryState[key],
  })),
];

const TONES: Partial<Record<DeliveryState, Tone>> = {
  [DeliveryState.PENDING]: "info",
  [DeliveryState.RETRYING]: "warning",
  [DeliveryState.DELIVERED]: "success",
  [DeliveryState.FAILED]: "danger",
};

const COLUMNS: readonly Column<Delivery>[] = [
  { header: "Created", width: 184, cell: ({ createTime }) => <Time value={createTime} /> },
  { header: "State", width: 110, cell: (delivery) => <DeliveryBadge delivery={delivery} /> },
  { header: "Event", cell: ({ event }) => <EventName name={event} /> },
  { header: "Type", cell: ({ eventType }) => <Text className="mono muted">{eventType}</Text> },
  { header: "Last result", width: 150, cell: (delivery) => <Text>{lastResultOf(delivery)}</Text> },
  { header: "Detail", width: 190, cell: (delivery) => <Detail delivery={delivery} /> },
  {
    header: "Attempts",
    width: 90,
    align: "right",
    cell: ({ attemptCount }) => <Count value={attemptCount} />,
  },
];

/** A delivery's state. */
export function DeliveryBadge({ delivery: { state } }: { readonly delivery: Delivery }) {
  return <Badge tone={TONES[state] ?? "neutral"}>{labelOf(DeliveryState, state)}</Badge>;
}

/** Chooses which deliveries are listed. */
export function DeliveryFilters() {
  const [value] = useUrlState("state");
  return (
    <>
      <ListSearch mono param="webhook-id" label="Find a webhook-id" placeholder="Find a webhook-id" />
      <Segmented
        label="Delivery state"
        options={STATES}
        value={value}
        onChange={(state) => setListParams({ state })}
      />
    </>
  );
}

/** The deliveries of a subscription, newest first. */
export function Deliveries({ parent }: { readonly parent: string }) {
  const [chosen] = useUrlState("state");
  const [webhookId] = useUrlState("webhook-id");
  const state = STATES.find(({ value }) => value === chosen)?.state ?? DeliveryState.UNSPECIFIED;
  const query = useQuery(
    DeliveryService.method.listDeliveries,
    { parent, state, webhookId, pageToken: usePageToken() },
    // This search reads many deliveries, so it is not repeated.
    webhookId === "" ? LIVE : { retry: false },
  );
  const hrefWith = useHrefWith();
  return (
    <Panel flush query={query}>
      {({ deliveries, nextPageToken }) => (
        <>
          <Table
            label="Deliveries"
            columns={COLUMNS}
            rows={deliveries}
            rowKey={({ name }) => name}
            rowHref={({ name }) => hrefWith({ name })}
            empty={
              webhookId !== "" ? (
                <EmptyState icon={Send} title={`No ${chosen} delivery has this webhook-id`} />
              ) : state === DeliveryState.UNSPECIFIED ? (
                <EmptyState icon={Send} title="No deliveries yet">
                  Each matching event that is stored from now on gets one. Use Recover to backfill older
                  events.
                </EmptyState>
              ) : (
                <EmptyState icon={Send} title={`No ${chosen} deliveries`} />
              )
            }
          />
          <Pager next={nextPageToken} />
        </>
      )}
    </Panel>
  );
}

function lastResultOf({ lastAttempt }: Delivery): string {
  return lastAttempt?.httpStatus ? `HTTP ${lastAttempt.httpStatus}` : (lastAttempt?.error ?? "");
}

function Detail({
  delivery: { failureReason, nextAttemptTime, endTime, leased },
}: {
  readonly delivery: Delivery;
}) {
  if (failureReason !== "") return humanize(failureReason);
  const lead = leased ? "Lease ends" : "Due";
  return (
    <span className="muted">
      {endTime ? "Finished" : nextAttemptTime ? lead : "Waiting for an earlier delivery"}{" "}
      {(endTime ?? nextAttemptTime) && <Time value={endTime ?? nextAttemptTime} relative />}
    </span>
  );
}
