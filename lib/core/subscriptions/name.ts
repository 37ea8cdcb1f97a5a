import { type Result } from "../reason.ts";
import { formatTenantName, SPELLING, tenantIdIn } from "../tenants/name.ts";
import { quote, reject } from "../violations.ts";

// Inside Weir, the id of "subscriptions/ID" is "ID", and that of "tenants/TENANT/subscriptions/ID" is "TENANT/ID".
// There the tenant's id is not encoded, and may have slashes of its own.

const ID_PATTERN = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
const NAME_PATTERN = /^(tenants\/[^/]+\/)?subscriptions\/([^/]+)$/;
const CHILD_PATTERN = /^(.*)\/([a-z]+)\/([1-9]\d{0,17})$/;

/** The collections under a subscription. Their ids are numbers. */
export type Collection = "deliveries" | "recoveries";

/** A delivery or recovery, by the parts of its name. */
export interface ChildName {
  readonly subscription: string;
  readonly id: bigint;
}

/** What the id of a subscription, a source or an API key must be, for error messages. */
export const ID_RULE = "1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end";

/** Whether a text follows {@link ID_RULE}. */
export function isSubscriptionId(id: string): boolean {
  return ID_PATTERN.test(id);
}

/** The id of a tenant's subscription, or without a tenant, of the operator's. */
export function qualifiedId(tenant: string | undefined, id: string): string {
  return tenant === undefined ? id : `${tenant}/${id}`;
}

/** The tenant that has the subscription with this id. Undefined for the operator's own. */
export function ownerOf(id: string): string | undefined {
  const slash = id.lastIndexOf("/");
  return slash === -1 ? undefined : id.slice(0, slash);
}

export function formatSubscriptionName(id: string): string {
  const tenant = ownerOf(id);
  if (tenant === undefined) return `subscriptions/${id}`;
  return `${formatTenantName(tenant)}/subscriptions/${id.slice(tenant.length + 1)}`;
}

/**
 * Returns the id of the subscription with this name, or INVALID_NAME on `field`.
 *
 * @param defaultTenant owns the subscription if the name has no tenant.
 */
export function parseSubscriptionName(name: string, field = "name", defaultTenant?: string): Result<string> {
  const [, parent, id = ""] = NAME_PATTERN.exec(name) ?? [];
  const tenant = parent === undefined ? defaultTenant : tenantIdIn(parent);
  if (isSubscriptionId(id) && (parent === undefined || tenant !== undefined))
    return { ok: true, value: qualifiedId(tenant, id) };
  const advice = name.startsWith("tenants/") ? ` ${SPELLING}` : "";
  return reject(
    field,
    "INVALID_NAME",
    `${quote(name)} is not a subscription name. Use subscriptions/{id} or tenants/{tenant}/subscriptions/{id}.${advice}`,
  );
}

export function formatChildName(collection: Collection, subscription: string, id: bigint | string): string {
  return `${formatSubscriptionName(subscription)}/${collection}/${id}`;
}

/** Parses `{subscription}/{collection}/{number}`, or returns INVALID_NAME on the field "name". */
export function parseChildName(
  collection: Collection,
  name: string,
  defaultTenant?: string,
): Result<ChildName> {
  const [, parent = "", found, id] = CHILD_PATTERN.exec(name) ?? [];
  const subscription = parseSubscriptionName(parent, "name", defaultTenant);
  if (found === collection && subscription.ok)
    return { ok: true, value: { subscription: subscription.value, id: BigInt(id!) } };
  return reject(
    "name",
    "INVALID_NAME",
    `Invalid name ${quote(name)}. Use subscriptions/{id}/${collection}/{id}.`,
  );
}
