import { type CloudEvent } from "../event.ts";
import { TENANT_EXTENSION } from "./tenant.ts";

/** The events that a reader may see. */
export type Visibility = AllEvents | TenantVisibility;

/** What the operator sees. A read that asks for this type cannot be limited to a tenant, and must not serve one. */
export interface AllEvents {
  readonly tenant: undefined;
}

/** Every event, whatever its tenant and type. */
export const ALL_EVENTS: AllEvents = { tenant: undefined };

/** What one tenant sees. */
export interface TenantVisibility {
  /** A valid tenant id. */
  readonly tenant: string;
  readonly publicTypes: ReadonlySet<string>;
}

/** A tenant sees an event only if it is theirs and its type is public. */
export function isVisible(event: Pick<CloudEvent, "type" | "extensions">, visibility: Visibility): boolean {
  if (visibility.tenant === undefined) return true;
  return (
    event.extensions.get(TENANT_EXTENSION) === visibility.tenant && visibility.publicTypes.has(event.type)
  );
}
