import { useQuery } from "@connectrpc/connect-query";
import { Pencil, Trash2 } from "lucide-react";
import { useState } from "react";
import { Link, useLocation } from "wouter";

import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { api, CURRENT } from "../admin/clients.ts";
import { DetailPage } from "../admin/navigation.tsx";
import { useDropLimit } from "../admin/use-drop-limit.ts";
import { equals } from "../filter/conditions.ts";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { toast } from "../ui/toast.tsx";
import { EditDialog, LIMITS, ZeroLimits } from "./edit-dialog.tsx";
import { TenantHealth } from "./health.tsx";
import { tenantLabel } from "./names.ts";
import { OpenPortalButton } from "./open-portal.tsx";
import { Tokens } from "./tokens.tsx";

/** One tenant: its health, tokens and limits, with links to its subscriptions and events. */
export function TenantDetail({ name }: { readonly name: string }) {
  const query = useQuery(TenantService.method.getTenant, { name }, CURRENT);
  const [dialog, setDialog] = useState<"edit" | "delete">();
  const current = query.data?.tenant;
  const id = tenantLabel(name);
  const close = (): void => setDialog(undefined);
  const actions = current && (
    <>
      <Link className="button button-default" href={href("/events", { filter: equals("ext.tenant", id) })}>
        Events
      </Link>
      <Link className="button button-default" href={href("/subscriptions", { tenant: id })}>
        Subscriptions ({formatCount(current.subscriptionCount)})
      </Link>
      <Button icon={Pencil} scope="tenants.write" onClick={() => setDialog("edit")}>
        Edit
      </Button>
      <Button icon={Trash2} scope="tenants.write" onClick={() => setDialog("delete")}>
        Delete…
      </Button>
      <OpenPortalButton variant="primary" tenant={name} />
    </>
  );
  return (
    <DetailPage
      title={id}
      parent={{ label: "Tenants", href: "/tenants" }}
      status={current && current.subscriptionCount > 0 && <TenantHealth tenant={current} />}
      description={current?.displayName}
      actions={actions}
    >
      <ZeroLimits isZero={(key) => current?.effectiveLimits?.[key] === 0} />
      <Loaded query={query}>
        {({ tenant }) => (
          <div className="admin-split">
            <Tokens parent={name} />
            <Panel title="Limits">
              <Details
                items={LIMITS.map(([key, label]) => [
                  label,
                  <>
                    {formatCount(tenant?.effectiveLimits?.[key] ?? 0)}{" "}
                    {tenant?.limits?.[key] === undefined && <small className="muted">default</small>}
                  </>,
                ])}
              />
            </Panel>
          </div>
        )}
      </Loaded>
      {dialog === "edit" && current && <EditDialog tenant={current} onClose={close} />}
      {dialog === "delete" && <DeleteDialog name={name} onClose={close} />}
    </DetailPage>
  );
}

function DeleteDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const withDropLimit = useDropLimit();
  return (
    <ConfirmDialog
      title={`Delete the tenant ${tenantLabel(name)}`}
      description="This cannot be undone. The tenant's events stay."
      plan={() => api.tenants.deleteTenant({ name, dryRun: true })}
      phrase={tenantLabel(name)}
      action="Delete tenant"
      run={(plan) =>
        withDropLimit(
          { count: plan.cancelledDeliveries, isCapped: plan.cancelledDeliveriesCapped },
          (maxDroppedDeliveries) => api.tenants.deleteTenant({ name, dryRun: false, maxDroppedDeliveries }),
        )
      }
      onSuccess={() => {
        toast("Tenant deleted.");
        navigate("/tenants", { replace: true });
      }}
      onClose={onClose}
    >
      {({ subscriptionCount, tokenCount, cancelledDeliveries, cancelledDeliveriesCapped }) => (
        <>
          <Notice tone="warning">
            Its subscriptions stop getting events, their signing keys are lost, and their unfinished or failed
            deliveries are dropped. Its tokens and portal links stop working. Weir does not notify the tenant.
          </Notice>
          <Details
            items={[
              ["Subscriptions to delete", formatCount(subscriptionCount)],
              [
                "Unfinished or failed deliveries",
                `${formatCount(cancelledDeliveries)}${cancelledDeliveriesCapped ? "+" : ""}`,
              ],
              ["Tokens to delete", formatCount(tokenCount)],
            ]}
          />
        </>
      )}
    </ConfirmDialog>
  );
}
