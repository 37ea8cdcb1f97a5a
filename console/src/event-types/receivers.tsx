import { useQuery } from "@tanstack/react-query";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { mayUseType } from "#frontend/event-types/used-paths.ts";
import { type DropCount } from "#frontend/deliveries/drops.ts";
import { countCancelled, describeVisibilityChange } from "#frontend/event-types/visibility.ts";
import { type EventType } from "#sdk/event-types.ts";
import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { Text } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { formatCount, plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";

const MAX_LISTED = 50;
/** The browser reads each subscription to check its filter, and tenants can have very many. */
const MAX_CHECKED = 600;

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

/** The subscriptions that can match a type, among the first MAX_CHECKED. */
interface Found {
  readonly receivers: readonly Subscription[];
  /** How many subscriptions were not read. */
  readonly unchecked: number;
}

async function findReceivers(type: string, parent: string, signal?: AbortSignal): Promise<Found> {
  const list = (pageToken: string) =>
    api.subscriptions.listSubscriptions(
      { parent, includeExpectations: true, pageSize: 200, pageToken },
      signal && { signal },
    );
  let page = await list("");
  const { totalSize } = page;
  const checked = [...page.subscriptions];
  while (page.nextPageToken !== "" && checked.length < MAX_CHECKED) {
    page = await list(page.nextPageToken);
    checked.push(...page.subscriptions);
  }
  return {
    receivers: checked.filter((each) => mayUseType(each, type)),
    unchecked: page.nextPageToken === "" ? 0 : Math.max(1, totalSize - checked.length),
  };
}

/** Whom it concerns that a type becomes public or private. */
export interface VisibilityPlan {
  /** Undefined if the tenants' subscriptions cannot be listed. */
  readonly found: Found | undefined;
  readonly cancelled: DropCount | undefined;
}

/** Finds the tenants' subscriptions that can match a type and, if it becomes private, how many deliveries that cancels. */
export async function planVisibility({ name, type }: EventType, isPublic: boolean): Promise<VisibilityPlan> {
  const [found, cancelled] = await Promise.all([
    findReceivers(type, "tenants/-").catch(() => undefined),
    isPublic ? undefined : countCancelled(api.eventTypes, name),
  ]);
  return { found, cancelled };
}

/** What it means for tenants that a type becomes public or private. */
export function VisibilityChange({
  isPublic,
  plan,
}: {
  readonly isPublic: boolean;
  readonly plan: VisibilityPlan;
}) {
  const { found, cancelled } = plan;
  const rows = found?.receivers.slice(0, MAX_LISTED) ?? [];
  const all = found?.unchecked === 0 ? found.receivers : undefined;
  return (
    <>
      <Notice tone="warning">{describeVisibilityChange(isPublic, all, cancelled)}</Notice>
      {rows.length > 0 && (
        <PlanTable label="Tenants' subscriptions" columns={COLUMNS} rows={rows} rowKey={({ name }) => name} />
      )}
      <Unchecked count={found?.unchecked ?? 0} />
    </>
  );
}

function Unchecked({ count }: { readonly count: number }) {
  return (
    count > 0 && (
      <p className="type-note muted">
        The list is incomplete: it leaves {plural(count, "subscription")} unchecked.
      </p>
    )
  );
}

/** The subscriptions that can get a type: the operator's and, if it is public, those of tenants. */
export function Receivers({ type: { type, public: isPublic } }: { readonly type: EventType }) {
  const missing = useMissingScope("subscriptions.read");
  const query = useQuery({
    queryKey: ["receivers", type, isPublic],
    async queryFn({ signal }): Promise<Found> {
      const parents = isPublic ? ["", "tenants/-"] : [""];
      const parts = await Promise.all(parents.map((parent) => findReceivers(type, parent, signal)));
      return {
        receivers: parts.flatMap(({ receivers }) => receivers),
        unchecked: parts.reduce((sum, { unchecked }) => sum + unchecked, 0),
      };
    },
    enabled: missing === undefined,
  });
  if (missing !== undefined) return null;
  return (
    <Panel flush title="Subscriptions" description="whose filter can match this type" query={query}>
      {({ receivers: all, unchecked }) => (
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
          <Unchecked count={unchecked} />
        </>
      )}
    </Panel>
  );
}
