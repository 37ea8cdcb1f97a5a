import { useQuery } from "@connectrpc/connect-query";
import { Send } from "lucide-react";
import { type ReactNode } from "react";

import {
  type Delivery,
  DeliveryService,
  DeliveryState,
  type ListDeliveriesRequest,
} from "#gen/weir/v1/delivery_pb.ts";
import { followUpStateOf } from "#frontend/deliveries/expectations.ts";
import { CURRENT, LIVE } from "../admin/clients.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, setListParams, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { Count, EventName, labelOf, Name, Text } from "../admin/values.tsx";
import { humanize } from "../lib/format.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Badge, EmptyState, type Tone } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { type Selection } from "./recovery.tsx";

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
  {
    header: "Created",
    width: 184,
    cell: ({ createTime }) => <Time value={createTime} />,
  },
  {
    header: "State",
    width: 110,
    cell: (delivery) => <DeliveryBadge delivery={delivery} />,
  },
  { header: "Event", cell: ({ event }) => <EventName name={event} /> },
  {
    header: "Type",
    cell: ({ eventType }) => <Name className="mono muted">{eventType}</Name>,
  },
  {
    header: "Subject",
    cell: ({ eventSubject }) => <Name className="mono">{eventSubject}</Name>,
  },
  { header: "Last result", cell: (delivery) => <Text>{lastResultOf(delivery)}</Text> },
  { header: "Detail", width: 170, cell: (delivery) => <Detail delivery={delivery} /> },
  {
    header: "Attempts",
    width: 90,
    align: "right",
    cell: ({ attemptCount }) => <Count value={attemptCount} />,
  },
];

/** A delivery's state. */
export function DeliveryBadge({ delivery }: { readonly delivery: Delivery }) {
  const { state, overdue, leased } = delivery;
  if (leased) return <Badge tone="info">In flight</Badge>;
  const followUp = followUpStateOf(delivery);
  return (
    <Badge tone={overdue ? "warning" : (TONES[state] ?? "neutral")}>
      {followUp ? humanize(followUp) : labelOf(DeliveryState, state)}
    </Badge>
  );
}

interface DeliveryFiltersProps {
  /** The states that are not offered. */
  readonly except?: readonly DeliveryState[];
  /** Whether the receiver sees a webhook-id, which a pull consumer does not. */
  readonly hasWebhookIds?: boolean;
}

/** Chooses which deliveries are listed. */
export function DeliveryFilters({ except = [], hasWebhookIds = true }: DeliveryFiltersProps) {
  const [value] = useUrlState("state");
  return (
    <>
      {hasWebhookIds && (
        <ListSearch mono param="webhook-id" label="Find a webhook-id" placeholder="Find a webhook-id" />
      )}
      <Segmented
        label="Delivery state"
        options={STATES.filter(({ state }) => !except.includes(state))}
        value={value}
        onChange={(state) => setListParams({ state })}
      />
    </>
  );
}

/** The conditions of a list, besides the state and the webhook-id in the URL. It has only those that are set. */
export type DeliveryFilter = Partial<Pick<ListDeliveriesRequest, "eventType" | "since" | "until">> & {
  readonly selection?: Selection;
};

interface DeliveriesProps {
  readonly parent: string;
  readonly filter?: DeliveryFilter;
  readonly columns?: readonly Column<Delivery>[];
  /** The address of a delivery's page. Default: this page, with the delivery's name. */
  readonly hrefOf?: (name: string) => string;
  /** The heading if there are no deliveries at all. */
  readonly emptyTitle?: string | undefined;
  /** Explains why there are no deliveries at all. */
  readonly children: ReactNode;
}

/** The deliveries of a subscription, newest first. */
export function Deliveries({
  parent,
  filter = {},
  columns = COLUMNS,
  hrefOf,
  emptyTitle = "No deliveries yet",
  children,
}: DeliveriesProps) {
  const [chosen] = useUrlState("state");
  const [webhookId] = useUrlState("webhook-id");
  const state = STATES.find(({ value }) => value === chosen)?.state ?? DeliveryState.UNSPECIFIED;
  const query = useQuery(
    DeliveryService.method.listDeliveries,
    { ...filter, parent, state, webhookId, pageToken: usePageToken() },
    // These searches can read many deliveries, so they are not repeated. An error's list reads only those that fail.
    webhookId === "" && (filter.eventType ?? filter.selection) === undefined
      ? LIVE
      : { retry: false, ...(filter.selection?.error ? CURRENT : {}) },
  );
  const hrefWith = useHrefWith();
  return (
    <Panel flush query={query}>
      {({ deliveries, nextPageToken }) => (
        <>
          <Table
            label="Deliveries"
            columns={columns}
            rows={deliveries}
            rowKey={({ name }) => name}
            rowHref={({ name }) => hrefOf?.(name) ?? hrefWith({ name })}
            empty={
              Object.keys(filter).length > 0 ? (
                <EmptyState icon={Send} title="No delivery matches these filters" />
              ) : webhookId !== "" ? (
                <EmptyState icon={Send} title={`No ${chosen} delivery has this webhook-id`} />
              ) : state === DeliveryState.UNSPECIFIED ? (
                <EmptyState icon={Send} title={emptyTitle}>
                  {children}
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

/** The status or error of a delivery's last attempt, or a note that it was skipped. Otherwise "". */
export function lastResultOf({ lastAttempt }: Delivery): string {
  if (lastAttempt?.skipped) return "Skipped by the inbox";
  return lastAttempt?.httpStatus ? `HTTP ${lastAttempt.httpStatus}` : (lastAttempt?.error ?? "");
}

function Detail({
  delivery: { failureReason, nextAttemptTime, scheduleTime, endTime, leased, waitingFor },
}: {
  readonly delivery: Delivery;
}) {
  if (failureReason !== "") return humanize(failureReason);
  if (scheduleTime)
    return (
      <span className="muted">
        Scheduled, due <Time value={scheduleTime} relative />
      </span>
    );
  const lead = leased ? "Lease ends" : "Due";
  return (
    <span className="muted" title={waitingFor}>
      {endTime ? "Finished" : nextAttemptTime ? lead : "Waiting for an earlier delivery"}{" "}
      {(endTime ?? nextAttemptTime) && <Time value={endTime ?? nextAttemptTime} relative />}
    </span>
  );
}
