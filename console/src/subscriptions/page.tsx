import { useQuery } from "@connectrpc/connect-query";
import { Plus, Webhook } from "lucide-react";
import { lazy } from "react";

import {
  ConditionSeverity,
  type Subscription,
  SubscriptionService,
  SubscriptionState,
} from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { formatTenantName } from "#sdk/index.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, setListParams, usePageToken } from "../admin/navigation.tsx";
import { Dash, Name, Text } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { toMs } from "../lib/format.ts";
import { href, setParams, useParams, useUrlState } from "../lib/url-state.ts";
import { TenantPicker } from "../tenants/picker.tsx";
import { Button } from "../ui/button.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { DeliveryDetail } from "./delivery.tsx";
import { destinationOf } from "./destinations/kinds.ts";
import { SubscriptionDetail } from "./detail.tsx";
import { ExpectationText } from "./expectations/summary.tsx";
import { subscriptionLabel, subscriptionOf } from "./names.ts";
import {
  formatBacklog,
  formatFailed,
  formatLate,
  formatOverdue,
  formatScheduled,
  StatusBadge,
} from "./status.tsx";

// Only the form needs the filter parser.
const SubscriptionForm = lazy(() => import("./form/form.tsx"));

const LATE: Column<Subscription> = {
  header: "Late",
  width: 80,
  align: "right",
  cell: formatLate,
  sortBy: ({ health }) => Number(health?.late ?? 0),
};

const NAME: Column<Subscription> = {
  header: "Subscription",
  sortBy: ({ name }) => subscriptionLabel(name),
  cell: ({ name, description }) => (
    <span title={description}>
      {subscriptionLabel(name)} <small className="muted truncate">{description}</small>
    </span>
  ),
};

const { OK, NOTE, WARNING, PROBLEM } = ConditionSeverity;
const URGENCY: readonly (ConditionSeverity | undefined)[] = [OK, NOTE, WARNING, PROBLEM];

const STATUS: Column<Subscription> = {
  header: "Status",
  width: 116,
  sortBy: ({ condition }) => URGENCY.indexOf(condition?.severity),
  cell: (subscription) => <StatusBadge subscription={subscription} />,
};

const COLUMNS: readonly Column<Subscription>[] = [
  NAME,
  STATUS,
  {
    header: "Destination",
    cell: (subscription) => <Name className="mono muted">{destinationOf(subscription).address}</Name>,
  },
  {
    header: "Filter",
    cell: ({ filter }) => (
      <Text className={filter === "" ? "muted" : "mono muted"}>{filter || "Every event"}</Text>
    ),
  },
  {
    header: "Backlog",
    width: 90,
    align: "right",
    cell: formatBacklog,
    sortBy: ({ health }) => Number(health?.backlog ?? 0),
  },
  {
    header: "Oldest waiting",
    width: 120,
    align: "right",
    cell: ({ health }) => <Time value={health?.oldestPendingTime} relative />,
    sortBy: ({ health }) => -toMs(health?.oldestPendingTime ?? Infinity),
  },
  LATE,
  {
    header: "Scheduled",
    width: 96,
    align: "right",
    cell: formatScheduled,
    sortBy: ({ health }) => Number(health?.scheduled ?? 0),
  },
  {
    header: "Failed",
    width: 80,
    align: "right",
    cell: formatFailed,
    sortBy: ({ health }) => Number(health?.failed ?? 0),
  },
  {
    header: "Last success",
    width: 124,
    align: "right",
    cell: ({ health }) => <Time value={health?.lastSuccessTime} relative />,
    sortBy: ({ health }) => toMs(health?.lastSuccessTime ?? 0),
  },
];

const EXPECTATION_COLUMNS: readonly Column<Subscription>[] = [
  NAME,
  STATUS,
  {
    header: "Expectation",
    width: 560,
    cell: (each) => <ExpectationText subscription={each} />,
  },
  {
    header: "Overdue",
    width: 90,
    align: "right",
    cell: (each) => (each.expect ? formatOverdue(each) : <Dash />),
    sortBy: ({ health }) => Number(health?.overdue ?? 0),
  },
  {
    header: "Last match",
    width: 124,
    align: "right",
    cell: ({ health }) => <Time value={health?.lastMatchTime} relative />,
    sortBy: ({ health }) => toMs(health?.lastMatchTime ?? 0),
  },
];

const VIEWS = [
  { value: "", label: "All", request: {} },
  { value: "failing", label: "Needs attention", request: { failing: true } },
  { value: "active", label: "Active", request: { state: SubscriptionState.ACTIVE } },
  { value: "paused", label: "Paused", request: { state: SubscriptionState.PAUSED } },
  { value: "disabled", label: "Disabled", request: { state: SubscriptionState.DISABLED } },
] as const;

const OWNERS = new Map([
  ["", "Your own"],
  ["-", "All tenants"],
]);

/** The subscriptions, or the subscription, delivery or form that the URL names. */
export default function SubscriptionsPage() {
  const params = useParams();
  const name = params.get("name") ?? "";
  if (params.has(name === "" ? "new" : "edit"))
    return <SubscriptionForm key={name} name={name} filter={params.get("filter") ?? ""} />;
  if (name === "") return <SubscriptionList />;
  return name.startsWith(`${subscriptionOf(name)}/deliveries/`) ? (
    <DeliveryDetail key={name} name={name} />
  ) : (
    <SubscriptionDetail key={name} name={subscriptionOf(name)} />
  );
}

function SubscriptionList() {
  const [[text], [chosen], [tenant]] = [useUrlState("query"), useUrlState("show"), useUrlState("tenant")];
  const parent = tenant === "-" ? "tenants/-" : tenant && formatTenantName(tenant);
  const [[sort], pageToken] = [useUrlState("sort"), usePageToken()];
  const view = VIEWS.find(({ value }) => value === chosen) ?? VIEWS[0];
  const query = useQuery(
    SubscriptionService.method.listSubscriptions,
    { ...view.request, parent, query: text, includeExpectations: true, pageToken },
    { refetchInterval: 5000 },
  );
  const ofTenants = useQuery(SubscriptionService.method.listSubscriptions, {
    parent: "tenants/-",
    pageSize: 1,
  });
  const hasTenants = Boolean(ofTenants.data?.subscriptions.length);
  return (
    <Page
      title="Subscriptions"
      description="Send matching events to a webhook, let clients pull them, or notice when they do not come."
      actions={
        <Button
          variant="primary"
          icon={Plus}
          scope="subscriptions.write"
          disabledReason={
            useMissingScope("events.read") ??
            (tenant ? "Add a tenant's subscription in its portal." : undefined)
          }
          onClick={() => setParams({ new: "1" })}
        >
          New subscription
        </Button>
      }
    >
      <div className="admin-toolbar">
        <ListSearch
          param="query"
          label="Search subscriptions"
          placeholder="Search by ID, description or URL"
        />
        <TenantPicker
          value={tenant}
          others={OWNERS}
          hasTenants={hasTenants}
          onChange={(id) => setListParams({ tenant: id })}
        />
        <Segmented
          label="Show"
          options={VIEWS}
          value={view.value}
          onChange={(show) => setListParams({ show })}
        />
      </div>
      <Panel flush query={query}>
        {({ subscriptions, nextPageToken }) => (
          <>
            {sort !== "" && nextPageToken + pageToken !== "" && (
              <Notice>Only the subscriptions on this page are sorted. The list has more pages.</Notice>
            )}
            <Tables subscriptions={subscriptions} />
            {subscriptions.length === 0 &&
              (hasTenants && tenant === "" ? (
                <EmptyState
                  icon={Webhook}
                  title={
                    text + view.value === ""
                      ? "You have no subscriptions of your own"
                      : "None of your own subscriptions matches"
                  }
                  action={
                    <Button onClick={() => setListParams({ tenant: "-" })}>Show those of all tenants</Button>
                  }
                />
              ) : text !== "" || tenant !== "" || view.value !== "" ? (
                <EmptyState icon={Webhook} title="No subscription matches" />
              ) : (
                <EmptyState icon={Webhook} title="No subscriptions yet">
                  A subscription gets one delivery for each matching event, with signatures, retries and a
                  record of every attempt.
                </EmptyState>
              ))}
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
    </Page>
  );
}

/** Subscriptions without a destination have a table of their own. */
function Tables({ subscriptions }: { readonly subscriptions: readonly Subscription[] }) {
  const table = (label: string, columns: readonly Column<Subscription>[], rows: readonly Subscription[]) =>
    rows.length > 0 && (
      <Table
        label={label}
        columns={columns}
        rows={rows}
        rowKey={({ name }) => name}
        rowHref={({ name }) => href("/subscriptions", { name })}
      />
    );
  const showsLate = subscriptions.some(({ health }) => health?.late);
  return (
    <>
      {table(
        "Subscriptions",
        COLUMNS.filter((column) => column !== LATE || showsLate),
        subscriptions.filter((each) => !isExpectation(each)),
      )}
      {table("Expectations", EXPECTATION_COLUMNS, subscriptions.filter(isExpectation))}
    </>
  );
}
