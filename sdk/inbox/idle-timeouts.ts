import { hasSqlState } from "../deliveries/describe-error.ts";
import { pause } from "../waits.ts";
import type { Connection, Run } from "./driver.ts";

/** The SQLSTATE with which `idle_session_timeout` ends a session. */
const IDLE_SESSION_TIMEOUT = "57P05";
const MAX_RETRIES = 3;
/** How long a pool gets to notice that its other connections have closed too, as they do in a restart. */
export const CLOSE_WAIT_MS = 100;

/**
 * Runs a transaction, and takes another connection if the server has just closed the first for being idle. It never retries
 * once `work` has been called, or if `isWanted` returns false.
 */
export async function skipIdleTimeouts(
  transact: (work: Run<Connection>) => Promise<unknown>,
  work: Run<Connection>,
  isWanted: () => boolean,
): Promise<unknown> {
  let hasBegun = false;
  function run(connection: Connection): Promise<void> {
    hasBegun = true;
    return work(connection);
  }
  for (let retries = 0; ; retries++) {
    try {
      return await transact(run);
    } catch (error) {
      if (hasBegun || retries === MAX_RETRIES || !hasSqlState(error, IDLE_SESSION_TIMEOUT)) throw error;
      // Connections that fell idle together close together, and a library may never release one on which BEGIN fails.
      await pause(CLOSE_WAIT_MS);
      if (!isWanted()) throw error;
    }
  }
}
