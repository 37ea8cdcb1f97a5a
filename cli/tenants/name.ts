import { formatTenantName } from "../../sdk/tenants.ts";

/** Returns the resource name for a tenant's id or name. "-" stands for every tenant. */
export function tenantName(idOrName: string): string {
  if (idOrName === "-") return "tenants/-";
  return idOrName.startsWith("tenants/") ? idOrName : formatTenantName(idOrName);
}
