import { Code, type HandlerContext } from "@connectrpc/connect";
import { type Result } from "#core/reason.ts";
import { type Collection, ownerOf, parseChildName, parseSubscriptionName } from "#core/subscriptions/name.ts";
import { ALL_TENANTS, formatTenantName, parseTenantName } from "#core/tenants/name.ts";
import {
  type ChildRef,
  EVERY_TENANT,
  type SubscriptionRef,
  type SubscriptionSet,
} from "#postgres/subscriptions/restriction.ts";
import { tenantIdOf } from "../auth/auth.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";

// Reads the names in a request, and restricts each to what the caller can reach. A name without a tenant is the caller's own.

type Context = Pick<HandlerContext, "values">;

/** The subscriptions whose deliveries or recoveries are listed. */
export interface Parents extends SubscriptionSet {
  /** Set if the request names one of them. */
  readonly only: SubscriptionRef | undefined;
}

export function readSubscriptionName(
  context: Context,
  name: string,
  field = "name",
): Result<SubscriptionRef> {
  const tenant = tenantIdOf(context);
  const id = parseSubscriptionName(name, field, tenant);
  return id.ok ? { ok: true, value: { id: id.value, restriction: { tenant } } } : id;
}

/** @throws ConnectError INVALID_NAME. */
export function readChildName(context: Context, collection: Collection, name: string): ChildRef {
  const tenant = tenantIdOf(context);
  return { ...valueOf(parseChildName(collection, name, tenant)), restriction: { tenant } };
}

/**
 * Reads a `parent` that is "tenants/{tenant}" or empty.
 *
 * @param mayBeAll allows "tenants/-".
 * @throws ConnectError TENANT_NOT_FOUND if the token is another tenant's.
 */
export function readOwner(context: Context, parent: string, mayBeAll = false): Result<SubscriptionSet> {
  const tenant = tenantIdOf(context);
  const restriction = { tenant };
  if (parent === "") return { ok: true, value: { owner: tenant, restriction } };
  if (mayBeAll && parent === ALL_TENANTS)
    return { ok: true, value: { owner: tenant ?? EVERY_TENANT, restriction } };
  const owner = parseTenantName(parent, "parent");
  if (!owner.ok) return owner;
  if (tenant !== undefined && owner.value !== tenant) {
    const message = `${parent} was not found. Use ${formatTenantName(tenant)}, or leave it out.`;
    throw toConnectError({ code: Code.NotFound, reason: "TENANT_NOT_FOUND", message });
  }
  return { ok: true, value: { owner: owner.value, restriction } };
}

/** Reads a `parent` that is a subscription's name, in which the id, or both the tenant and the id, may be "-". */
export function readParents(context: Context, parent: string): Result<Parents> {
  const all = /^(?:(tenants\/[^/]+)\/)?subscriptions\/-$/.exec(parent);
  if (all !== null) {
    const set = readOwner(context, all[1] ?? "", true);
    return set.ok ? { ok: true, value: { ...set.value, only: undefined } } : set;
  }
  const only = readSubscriptionName(context, parent, "parent");
  if (!only.ok) return only;
  const { id, restriction } = only.value;
  return { ok: true, value: { owner: ownerOf(id), restriction, only: only.value } };
}
