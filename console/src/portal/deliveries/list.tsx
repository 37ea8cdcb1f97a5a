import { use } from "react";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { setListParams } from "../../admin/navigation.tsx";
import { EventName, Name, Text } from "../../admin/values.tsx";
import { plural } from "../../lib/format.ts";
import { href, useUrlState } from "../../lib/url-state.ts";
import { Deliveries, DeliveryBadge, DeliveryFilters, lastResultOf } from "../../subscriptions/deliveries.tsx";
import { subscriptionOf } from "../../subscriptions/names.ts";
import { Notice } from "../../ui/feedback.tsx";
import { Select } from "../../ui/forms/fields.tsx";
import { Page } from "../../ui/page.tsx";
import { type Column } from "../../ui/table.tsx";
import { Time } from "../../ui/time.tsx";
import { AccountContext, IfWritable } from "../account.tsx";
import { DiscardButton } from "../endpoints/discard.tsx";
import { endpointLabel } from "../endpoints/labels.tsx";
import { ResendButton } from "../endpoints/resend.tsx";
import { ResendProgress } from "../endpoints/resend-progress.tsx";
import { hasWithdrawn, WithdrawnNotices } from "../endpoints/withdrawn.tsx";
import { useEndpoints } from "../queries.ts";
import { TypeAndDays, useDeliveryFilter } from "./filters.tsx";

const ENDPOINT: Column<Delivery> = {
  header: "Endpoint",
  width: 190,
  cell: ({ name }) => <EndpointOf delivery={name} />,
};

const COLUMNS: readonly Column<Delivery>[] = [
  {
    header: "Event",
    cell: ({ event, eventType }) => (
      <>
        {eventType || "Removed event"}
        <span className="second-line">
          <EventName name={event} />
        </span>
      </>
    ),
  },
  { header: "Status", width: 110, cell: (delivery) => <DeliveryBadge delivery={delivery} /> },
  ENDPOINT,
  {
    header: "Response",
    width: 190,
    cell: (delivery) => <Text className="muted">{responseOf(delivery)}</Text>,
  },
  {
    header: "Created",
    width: 120,
    align: "right",
    cell: ({ createTime }) => (
      <span className="muted">
        <Time value={createTime} relative />
      </span>
    ),
  },
];

/** The deliveries to all of the tenant's endpoints, or to the chosen one. */
export default function DeliveriesPage() {
  const [chosen] = useUrlState("endpoint");
  const endpoints = useEndpoints().data ?? [];
  const options = endpoints.map((each) => ({ value: each.name, label: endpointLabel(each) }));
  const current = endpoints.length === 1 ? endpoints[0] : endpoints.find(({ name }) => name === chosen);
  const listed = endpoints.filter(({ name }) => chosen === "" || name === chosen);
  const actions = (
    <>
      <IfWritable>
        {endpoints.length > 0 && (
          <>
            <ResendButton endpoint={current} />
            <DiscardButton endpoint={current} />
          </>
        )}
      </IfWritable>
      {(options.length > 1 || chosen !== "") && (
        <Select
          hideLabel
          label="Endpoint"
          options={[{ value: "", label: "All endpoints" }, ...options]}
          value={chosen}
          onChange={(endpoint) => setListParams({ endpoint })}
        />
      )}
    </>
  );
  return (
    <Page
      title="Deliveries"
      description="Every event that we sent to an endpoint, and its response."
      actions={actions}
    >
      <WithdrawnNotices endpoints={listed} />
      {current && <ResendProgress endpoint={current} />}
      <DeliveryList endpoint={chosen} hidesSome={listed.some(hasWithdrawn)} />
    </Page>
  );
}

interface DeliveryListProps {
  /** The endpoint's name, or "" for all. */
  readonly endpoint: string;
  /** There are deliveries that the tenant may no longer see. */
  readonly hidesSome: boolean;
}

/** A searchable list of deliveries. */
export function DeliveryList({ endpoint, hidesSome }: DeliveryListProps) {
  const account = use(AccountContext);
  const { filter, problem } = useDeliveryFilter();
  return (
    <>
      <div className="admin-toolbar">
        <DeliveryFilters except={[DeliveryState.COALESCED]} />
      </div>
      <TypeAndDays />
      {problem === undefined ? (
        <Deliveries
          filter={filter}
          parent={endpoint || `${account.name}/subscriptions/-`}
          columns={COLUMNS.filter((column) => endpoint === "" || column !== ENDPOINT)}
          emptyTitle={hidesSome ? "No deliveries to show" : undefined}
          hrefOf={(name) => href("/delivery", { name })}
        >
          An endpoint gets the events that happen after it was added.
        </Deliveries>
      ) : (
        <Notice tone="danger">{problem}</Notice>
      )}
    </>
  );
}

function EndpointOf({ delivery }: { readonly delivery: string }) {
  const { data } = useEndpoints();
  const endpoint = data?.find(({ name }) => name === subscriptionOf(delivery));
  return data && <Name>{endpoint ? endpointLabel(endpoint) : "Deleted endpoint"}</Name>;
}

function responseOf(delivery: Delivery): string {
  const { attemptCount } = delivery;
  return lastResultOf(delivery) + (attemptCount > 1 ? `, ${plural(attemptCount, "attempt")}` : "");
}
