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

/** How long a server trusts that there is no hold, so that a pull rarely costs a statement more. */
const RECHECK_MS = 1_000;

/** @throws ConnectError UNAVAILABLE (RESTORE_HOLD) while the database is on hold. */
export type RejectIfHeld = (target: Queryable) => Promise<void>;

/** Creates the check for the operator's calls that would hand out an event or contact an endpoint. */
export function createHoldCheck(): RejectIfHeld {
  let clearAt = -Infinity;
  return async (target) => {
    const now = performance.now();
    if (now - clearAt < RECHECK_MS) return;
    if ((await findHold(target)) !== undefined) {
      const message =
        "Pulls and requests to endpoints are on hold after a restore, until an operator runs `weir restore --release`. Retry later.";
      throw toConnectError({ ...HELD, message });
    }
    clearAt = now;
  };
}
