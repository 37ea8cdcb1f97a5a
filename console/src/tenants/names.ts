import { formatTenantName, tenantIdIn } from "#sdk/index.ts";

/** The id in a tenant's name, as its events have it. A name that is not valid is shown whole. */
export function tenantLabel(name: string): string {
  return tenantIdIn(name) ?? name;
}

/** Whether a tenant can have this id. */
export function isTenantId(text: string): boolean {
  return tenantIdIn(formatTenantName(text)) !== undefined;
}
