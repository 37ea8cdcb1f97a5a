import { type ChildName } from "#core/subscriptions/name.ts";
import { type FullVisibility } from "#core/tenants/visibility.ts";

import { and, eq, isNotNull, isNull, type SQL, sql } from "../db/drizzle.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";

// Every query that a request makes for subscriptions, deliveries or recoveries takes one of the selections below, and so
// cannot be called without a restriction.

/** What a caller can reach: one tenant's subscriptions, or without a tenant, all. */
export type Restriction = Pick<FullVisibility, "tenant">;

/** The subscription with this id, if the restriction allows it. */
export interface SubscriptionRef {
  readonly id: string;
  readonly restriction: Restriction;
}

/** The delivery or recovery with this name, if the restriction allows it. */
export interface ChildRef extends ChildName {
  readonly restriction: Restriction;
}

/** The `owner` that stands for every tenant. */
export const EVERY_TENANT = "-";

/** The subscriptions of an owner, if the restriction allows them. */
export interface SubscriptionSet {
  /** A tenant, {@link EVERY_TENANT}, or undefined for the operator. */
  readonly owner: string | undefined;
  readonly restriction: Restriction;
}

/** SQL: the row `delivery` is a tenant's, and its type is no longer public. */
export const IS_PRIVATE = `(delivery.event_type is not null
  and (select public from admin.event_type where type = delivery.event_type) is not true)`;

/** SQL: the row `subscription` is not a deleted tenant's. */
export const IS_NOT_BEING_REMOVED = `(subscription.deleted_at is null
  or not exists (select from delivery.removal where removal.subscription = subscription.key))`;

/** A restriction whose tenant may be a placeholder. */
type SqlRestriction = Restriction | { readonly tenant: SQL | undefined };

function ownedBy({ tenant }: SqlRestriction): SQL | undefined {
  return tenant === undefined ? undefined : eq(subscriptions.tenant, tenant);
}

/** SQL: the restriction allows the subscription. A tenant is not allowed those of a deleted tenant that had its id. */
export function allowedBy(restriction: Restriction): SQL | undefined {
  const isOwned = ownedBy(restriction);
  return isOwned && and(isOwned, sql.raw(IS_NOT_BEING_REMOVED));
}

/** SQL: the restriction shows a delivery of a subscription that it allows. */
export function shownBy({ tenant }: Restriction): SQL | undefined {
  return tenant === undefined ? undefined : sql.raw(`not ${IS_PRIVATE}`);
}

/** SQL: the subscription is this one, and is not deleted. */
export function isNamed({ id, restriction }: { id: string | SQL; restriction: SqlRestriction }): SQL {
  return and(eq(subscriptions.id, id), isNull(subscriptions.deletedAt), ownedBy(restriction))!;
}

/** SQL: the subscription, which may be deleted, is the parent of this delivery or recovery. */
export function isParentOf({ subscription, restriction }: ChildRef): SQL {
  return and(eq(subscriptions.id, subscription), allowedBy(restriction))!;
}

/** SQL: the subscription, which may be deleted, is in this set. */
export function isIn({ owner, restriction }: SubscriptionSet): SQL {
  const { tenant } = subscriptions;
  if (owner === EVERY_TENANT) return allowedBy(restriction) ?? isNotNull(tenant);
  return and(owner === undefined ? isNull(tenant) : eq(tenant, owner), allowedBy(restriction))!;
}
