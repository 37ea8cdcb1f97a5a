import { type HandlerContext } from "@connectrpc/connect";

import { hasSpecialCharacters } from "#core/tenants/tenant.ts";

import { type ServerContext } from "../context.ts";
import { requireFeature } from "../rpc/version-gate.ts";

/**
 * Call it before anything is stored for a tenant.
 *
 * @throws ConnectError OLDER_VERSION_RUNNING if a running process does not know ids like this one.
 */
export type TenantGate = (tenant: string, call: HandlerContext) => Promise<void>;

/** Creates the gate. It asks the database only about ids with special characters. */
export function createTenantGate(context: ServerContext): TenantGate {
  return async (tenant, call) => {
    if (hasSpecialCharacters(tenant))
      await requireFeature(context, "tenant ids with special characters", call);
  };
}
