import { Link } from "wouter";

import { type Tenant } from "#gen/weir/v1/tenant_pb.ts";
import { Dash } from "../admin/values.tsx";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Badge } from "../ui/feedback.tsx";
import { tenantLabel } from "./names.ts";

/** How a tenant's subscriptions are doing. The number of failing ones links to them. */
export function TenantHealth({ tenant }: { readonly tenant: Tenant }) {
  const {
    name,
    subscriptionCount,
    failingSubscriptionCount: failing,
    pausedSubscriptionCount: paused,
  } = tenant;
  if (subscriptionCount === 0) return <Dash />;
  if (failing + paused === 0) return <Badge tone="success">Healthy</Badge>;
  return (
    <span className="row">
      {failing > 0 && (
        <Link href={href("/subscriptions", { tenant: tenantLabel(name), show: "failing" })}>
          <Badge tone="danger">{formatCount(failing)} failing</Badge>
        </Link>
      )}
      {paused > 0 && <Badge tone="warning">{formatCount(paused)} paused</Badge>}
    </span>
  );
}
