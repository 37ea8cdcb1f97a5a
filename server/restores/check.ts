import { Code } from "@connectrpc/connect";

import { type Queryable } from "#postgres/db/orm.ts";
import { findHold } from "#postgres/restores/hold.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type Failure, toConnectError } from "../rpc/errors.ts";

const HELD = { code: Code.Unavailable, reason: "RESTORE_HOLD", retryAfterMs: 5_000 } as const;

/** What a tenant's token gets during the hold. */
export const TENANT_HELD: Failure = {
  ...HELD,
  message: "Access is paused for maintenance. Your events are kept, and will be delivered. Retry later.",
};

/** What an API key from the backup gets during the hold, unless it publishes. */
export const KEY_HELD: Failure = {
  ...HELD,
  message:
    "After a restore, this API key can only publish, until an operator ends the hold. Retry later. " +
    `An operator gets a key that works now from \`${weirCommand("keys create ID --local")}\`.`,
};

/** What the operator's calls get during the hold if they would hand out an event or contact an endpoint. */
export const DELIVERY_HELD: Failure = {
  ...HELD,
  message:
    "Pulls and requests to endpoints are on hold after a restore, until an operator runs `weir restore --release`. Retry later.",
};

/** @throws ConnectError UNAVAILABLE (RESTORE_HOLD) while the database is on hold. */
export async function rejectIfHeld(target: Queryable): Promise<void> {
  if ((await findHold(target)) !== undefined) throw toConnectError(DELIVERY_HELD);
}
