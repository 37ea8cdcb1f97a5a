import { useQuery } from "@tanstack/react-query";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { mayUseType } from "#frontend/event-types/used-paths.ts";
import { describeVisibilityChange } from "#frontend/event-types/visibility.ts";
import { type EventType } from "#sdk/event-types.ts";
import { listAllSubscriptions } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { Text } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";

const MAX_LISTED = 50;

const COLUMNS: readonly Column<Subscription>[] = [
  { header: "Subscription", cell: ({ name }) => subscriptionLabel(name) },
  {
    header: "Filter",
    cell: ({ filter, expect }) => (
      <Text className="mono muted">
        {`${filter || "Every event"}${expect ? `, followed by ${expect.filter}` : ""}`}
      </Text>
    ),
  },
];

async function listReceivers(type: string, parent: string, signal?: AbortSignal): Promise<Subscription[]> {
  const all = await listAllSubscriptions(signal, { parent, includeExpectations: true });
  return all.filter((each) => mayUseType(each, type));
}

/** The tenants' subscriptions that can match a type, or undefined if they cannot be listed. */
export function findTenantReceivers(type: string): Promise<Subscription[] | undefined> {
  return listReceivers(type, "tenants/-").catch(() => undefined);
}

/** What it means for tenants that a type becomes public or private. */
export function VisibilityChange(props: {
  readonly isPublic: boolean;
  readonly receivers: readonly Subscription[] | undefined;
}) {
  const rows = props.receivers?.slice(0, MAX_LISTED) ?? [];
  return (
    <>
      <Notice tone="warning">{describeVisibilityChange(props.isPublic, props.receivers)}</Notice>
      {rows.length > 0 && (
        <PlanTable label="Tenants' subscriptions" columns={COLUMNS} rows={rows} rowKey={({ name }) => name} />
      )}
    </>
  );
}

/** The subscriptions that can get a type: the operator's and, if it is public, those of tenants. */
export function Receivers({ type: { type, public: isPublic } }: { readonly type: EventType }) {
  const missing = useMissingScope("subscriptions.read");
  const query = useQuery({
    queryKey: ["receivers", type, isPublic],
    queryFn: async ({ signal }) => [
      ...(await listReceivers(type, "", signal)),
      ...(isPublic ? await listReceivers(type, "tenants/-", signal) : []),
    ],
    enabled: missing === undefined,
  });
  if (missing !== undefined) return null;
  return (
    <Panel flush title="Subscriptions" description="whose filter can match this type" query={query}>
      {(all) => (
        <>
          <Table
            label="Subscriptions"
            columns={COLUMNS}
            rows={all.slice(0, MAX_LISTED)}
            rowKey={({ name }) => name}
            rowHref={({ name }) => href("/subscriptions", { name })}
            empty={<p className="type-note muted">None.</p>}
          />
          {all.length > MAX_LISTED && (
            <p className="type-note muted">And {formatCount(all.length - MAX_LISTED)} more.</p>
          )}
        </>
      )}
    </Panel>
  );
}
