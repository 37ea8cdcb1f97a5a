import { useQuery } from "@connectrpc/connect-query";
import { Building2 } from "lucide-react";
import { Link } from "wouter";

import { type Tenant, TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { formatTenantName } from "#sdk/index.ts";
import { CURRENT } from "../admin/clients.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { Count, Text } from "../admin/values.tsx";
import { href, useUrlState } from "../lib/url-state.ts";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { TenantDetail } from "./detail.tsx";
import { TenantHealth } from "./health.tsx";
import { isTenantId, tenantLabel } from "./names.ts";
import { OpenPortalButton } from "./open-portal.tsx";

const COLUMNS: readonly Column<Tenant>[] = [
  { header: "Tenant", cell: ({ name }) => tenantLabel(name) },
  { header: "Display name", cell: ({ displayName }) => <Text>{displayName}</Text> },
  { header: "Health", width: 200, cell: (tenant) => <TenantHealth tenant={tenant} /> },
  {
    header: "Subscriptions",
    width: 120,
    align: "right",
    cell: (each) => <Count value={each.subscriptionCount} />,
  },
  { header: "Tokens", width: 90, align: "right", cell: ({ tokenCount }) => <Count value={tokenCount} /> },
  {
    header: "Actions",
    hideHeader: true,
    width: 160,
    align: "right",
    cell: ({ name }) => <OpenPortalButton size="small" tenant={name} />,
  },
];

/** The tenants, or the tenant that the URL names. */
export default function TenantsPage() {
  const [name] = useUrlState("name");
  return name === "" ? <TenantList /> : <TenantDetail key={name} name={name.split("/", 2).join("/")} />;
}

function TenantList() {
  const [text] = useUrlState("query");
  const query = useQuery(
    TenantService.method.listTenants,
    { query: text, pageToken: usePageToken() },
    CURRENT,
  );
  const typed = formatTenantName(text);
  const isUnlisted = isTenantId(text) && query.data?.tenants.every(({ name }) => name !== typed);
  const empty = (
    <EmptyState icon={Building2} title={text === "" ? "No tenants yet" : "No tenant matches"}>
      An event belongs to the tenant in its <code>tenant</code> extension. You do not need to create a tenant:
      it is listed once it has a token or a subscription. To go to any other tenant, search for its ID.
    </EmptyState>
  );
  return (
    <Page title="Tenants" description="Your customers, who manage their own webhooks in the portal.">
      <div className="admin-toolbar">
        <ListSearch param="query" label="Search tenants" placeholder="Search by ID or display name" />
        {isUnlisted && <Link href={href("/tenants", { name: typed })}>Go to the tenant {text}</Link>}
      </div>
      <Panel flush query={query}>
        {({ tenants, nextPageToken }) => (
          <>
            <Table
              label="Tenants"
              columns={COLUMNS}
              rows={tenants}
              rowKey={({ name }) => name}
              rowHref={({ name }) => href("/tenants", { name })}
              empty={empty}
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
    </Page>
  );
}
