import { Code, type HandlerContext } from "@connectrpc/connect";

import { findOlderProcesses, type GatedFeature, listProcesses } from "#postgres/db/version-gate.ts";

import { tenantIdOf } from "../auth/auth.ts";
import { type ServerContext } from "../context.ts";
import { toConnectError } from "./errors.ts";
import { toReadError } from "./read-errors.ts";

/**
 * Refuses a call while a server or worker that lacks the feature is running. Call it before anything changes, and not for
 * each event: it reads PostgreSQL's lock table. It cannot keep an older process from starting later.
 *
 * @throws ConnectError FAILED_PRECONDITION (OLDER_VERSION_RUNNING), which names the processes unless a tenant calls, or
 * UNAVAILABLE if it cannot tell.
 */
export async function requireFeature(
  { adminDatabase, progressDatabase }: Pick<ServerContext, "adminDatabase" | "progressDatabase">,
  feature: GatedFeature,
  call: Pick<HandlerContext, "values">,
): Promise<void> {
  // The second is on the read replica, if there is one. An idle server may be connected to nothing else.
  for (const { pool } of [adminDatabase, progressDatabase]) {
    const older = await findOlderProcesses(pool, feature).catch((error: unknown) => {
      throw toReadError(error) ?? error;
    });
    if (older.length === 0) continue;
    const message =
      tenantIdOf(call) === undefined
        ? `Cannot use ${feature} while an older version of Weir is running: ${listProcesses(older)}. Upgrade or stop it, then retry.`
        : `Cannot use ${feature} until an upgrade of this service is finished. Retry later.`;
    throw toConnectError({ code: Code.FailedPrecondition, reason: "OLDER_VERSION_RUNNING", message });
  }
}
