import { tenantIdIn } from "#sdk/index.ts";
import { IS_PORTAL } from "../api/environment.ts";
import { Notice } from "../ui/feedback.tsx";

/** Warns an operator that an action on a subscription affects a customer. */
export function TenantNotice({ name, children }: { readonly name: string; readonly children: string }) {
  const tenant = tenantIdIn(name);
  if (tenant === undefined || IS_PORTAL) return null;
  return (
    <Notice tone="warning">
      This subscription belongs to the tenant <strong>{tenant}</strong>. {children} Weir does not notify the
      tenant.
    </Notice>
  );
}
