import { hasSqlState } from "../../deliveries/describe-error.ts";
import { pause } from "../../waits.ts";
import type { Run } from "../driver.ts";

// The adapter for postgres.js. Tested with 3.4 and 4.4.
//
// If its connection closes, postgres.js rejects a transaction without waiting for the callback. When the callback settles,
// version 3 sends ROLLBACK even so. That ends the process on a closed socket, and ends another handler's transaction after a
// reconnect. So a callback whose connection has closed must send no query, and must never settle.

/** Runs `work` in a transaction, whose callback never settles if the library has rejected the transaction meanwhile. */
export async function watchForClose(
  transact: (run: Run<object>) => PromiseLike<unknown>,
  work: (tx: object, stallIfClosed: () => Promise<void>) => Promise<void>,
): Promise<unknown> {
  let isClosed = false;
  async function stallIfClosed(): Promise<void> {
    // A running statement fails before the library reports the closed connection.
    await pause(0);
    if (isClosed) await forever();
  }
  try {
    return await transact(async (tx) => {
      try {
        await work(tx, stallIfClosed);
      } catch (error) {
        await stallIfClosed();
        throw error;
      }
      if (isClosed) await forever();
    });
  } catch (error) {
    isClosed = true;
    throw error;
  }
}

/** Rejects with a statement's error, unless that shows that postgres.js has lost the connection. It then never settles. */
export function stallOnCloseError(error: Error): Promise<never> {
  const { name } = (error.cause ?? error) as Error;
  const isClosed =
    hasSqlState(error, "CONNECTION_CLOSED") || (name === "PostgresError" && hasSqlState(error, "57P01"));
  return isClosed ? forever() : Promise.reject(error);
}

const forever = (): Promise<never> => new Promise(() => {});
