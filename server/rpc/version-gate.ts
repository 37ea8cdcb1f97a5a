import { Code, type HandlerContext } from "@connectrpc/connect";

import { countConditions } from "#core/filter/cost.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { SHARING_SETTINGS, sharingOf } from "#core/subscriptions/sharing.ts";
import { type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { findOlderProcesses, type GatedFeature, listProcesses } from "#postgres/db/version-gate.ts";

import { tenantIdOf } from "../auth/auth.ts";
import { type ServerContext } from "../context.ts";
import { toConnectError, valueOf } from "./errors.ts";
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

/**
 * Refuses a valid filter that a running process could not parse, as {@link requireFeature} does. Call it before storing any
 * filter that may read the payload, because a worker stops storing events when it meets one that it cannot parse.
 */
export type FilterGate = (filter: string, call: HandlerContext) => Promise<void>;

/** Creates the {@link FilterGate}. It queries PostgreSQL only for a filter with newer syntax. */
export function createFilterGate(context: ServerContext): FilterGate {
  return async (text, call) => {
    const filter = valueOf(parseStoredFilter(text));
    if (filter !== undefined && countConditions(filter, ({ kind }) => kind === "numeric") > 0)
      await requireFeature(context, "number() in a stored filter", call);
  };
}

/**
 * Refuses settings of a subscription that a running process would mishandle, as {@link requireFeature} does. An update
 * may always keep or remove what the subscription had `before`.
 */
export type SubscriptionGate = (
  spec: SubscriptionSpec,
  call: HandlerContext,
  before?: SubscriptionSpec,
) => Promise<void>;

/** Creates the {@link SubscriptionGate}. */
export function createSubscriptionGate(context: ServerContext): SubscriptionGate {
  const gateFilter = createFilterGate(context);
  return async ({ filter, destination }, call, before) => {
    if (filter !== before?.filter) await gateFilter(filter, call);
    const [wanted, stored] = [sharingOf(destination), before && sharingOf(before.destination)];
    if (SHARING_SETTINGS.some((name) => wanted[name] !== undefined && wanted[name] !== stored?.[name]))
      await requireFeature(context, "limits or groups on a pull subscription", call);
  };
}
