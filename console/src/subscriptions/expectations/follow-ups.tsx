import { useQuery } from "@connectrpc/connect-query";
import { AlarmClock, Ban } from "lucide-react";

import { type Delivery, DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { ActionButton } from "../../admin/action-button.tsx";
import { api, LIVE } from "../../admin/clients.ts";
import { Pager, setListParams, useHrefWith, usePageToken } from "../../admin/navigation.tsx";
import { EventName, Name } from "../../admin/values.tsx";
import { useUrlState } from "../../lib/url-state.ts";
import { EmptyState } from "../../ui/feedback.tsx";
import { Segmented } from "../../ui/forms/fields.tsx";
import { Panel } from "../../ui/panel.tsx";
import { type Column, Table } from "../../ui/table.tsx";
import { Time } from "../../ui/time.tsx";
import { DeliveryBadge } from "../deliveries.tsx";

const VIEWS = [
  { value: "", label: "Overdue", request: { overdue: true } },
  { value: "delivered", label: "Followed up", request: { state: DeliveryState.DELIVERED } },
  { value: "cancelled", label: "Cancelled", request: { state: DeliveryState.CANCELLED } },
  { value: "all", label: "All", request: {} },
] as const;

const COLUMNS: readonly Column<Delivery>[] = [
  { header: "Event", cell: ({ event }) => <EventName name={event} /> },
  {
    header: "Type",
    cell: ({ eventType }) => <Name className="mono muted">{eventType}</Name>,
  },
  { header: "State", width: 180, cell: (delivery) => <DeliveryBadge delivery={delivery} /> },
  {
    header: "Deadline",
    width: 184,
    cell: ({ deadlineTime }) => <Time value={deadlineTime} />,
  },
  {
    header: "Actions",
    hideHeader: true,
    width: 110,
    align: "right",
    cell: (delivery) => delivery.overdue && <DismissButton delivery={delivery} size="small" />,
  },
];

function useView(): (typeof VIEWS)[number] {
  const [chosen] = useUrlState("state");
  return VIEWS.find(({ value }) => value === chosen) ?? VIEWS[0];
}

/** Chooses which deliveries {@link FollowUps} lists. */
export function FollowUpFilter() {
  const { value } = useView();
  return (
    <Segmented
      label="Delivery state"
      options={VIEWS}
      value={value}
      onChange={(state) => setListParams({ state })}
    />
  );
}

/** The deliveries of a subscription that expects follow-ups, newest first. By default it lists the overdue ones. */
export function FollowUps({ parent }: { readonly parent: string }) {
  const { value, request } = useView();
  const query = useQuery(
    DeliveryService.method.listDeliveries,
    { ...request, parent, pageToken: usePageToken() },
    LIVE,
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
              <EmptyState icon={AlarmClock} title={value === "" ? "Nothing is overdue" : "No deliveries"} />
            }
          />
          <Pager next={nextPageToken} />
        </>
      )}
    </Panel>
  );
}

/** Stops expecting the follow-up of one event. It is absent once the delivery has finished. */
export function DismissButton({
  delivery,
  ...look
}: {
  readonly delivery: Delivery;
  readonly size?: "small";
}) {
  if (delivery.state !== DeliveryState.PENDING) return null;
  return (
    <ActionButton
      {...look}
      icon={Ban}
      scope="subscriptions.write"
      warning="This cancels the delivery. Weir stops looking for a follow-up of this event, and does not count it as overdue."
      run={() => api.deliveries.cancelDelivery({ name: delivery.name })}
      done={({ warnings }) => ["Dismissed.", ...warnings].join(" ")}
    >
      Dismiss
    </ActionButton>
  );
}
