import { tenantIdIn } from "#sdk/index.ts";
import { and, equals } from "../filter/conditions.ts";

const NAME = /^(?:tenants\/[^/]+\/)?subscriptions\/([^/]*)/;

/** The subscription's name in that of a subscription, a delivery or a recovery. */
export function subscriptionOf(name: string): string {
  return NAME.exec(name)?.[0] ?? name;
}

/** The id of the subscription in such a name, after its tenant's if it has one. */
export function subscriptionLabel(name: string): string {
  const [tenant, id] = [tenantIdIn(name), NAME.exec(name)?.[1] ?? name];
  return tenant === undefined ? id : `${tenant}/${id}`;
}

/** A filter for the events that a subscription can match. For a tenant's, it includes those of private types. */
export function ownEvents(filter: string, tenant: string | undefined): string {
  return tenant === undefined ? filter : and(filter, equals("ext.tenant", tenant));
}
