import { queryText, type Transaction } from "../../outbox-transaction.ts";
import type { Connection, Driver, Run } from "../driver.ts";
import { stallOnCloseError, watchForClose } from "./postgres-js.ts";

// For the libraries that keep their connections to themselves, and pass a transaction to a callback. Several of them can
// run on postgres.js without showing it, so all get its workarounds.

/** Returns the part of a driver that runs transactions through a library's own method. */
export function createCallbackDriver(
  transact: (run: Run<object>, timeoutMs: number) => PromiseLike<unknown>,
  connectionOf: (tx: object) => Connection,
): Pick<Driver, "transact" | "runElsewhere"> {
  return {
    transact: (work, { timeoutMs }) =>
      watchForClose(
        (run) => transact(run, timeoutMs),
        (tx, stallIfClosed) => work({ ...connectionOf(tx), stallIfClosed }),
      ),
    async runElsewhere(statement) {
      let value = "";
      await transact(async (tx) => {
        value = await queryText(tx as Transaction, statement, "The inbox").catch(stallOnCloseError);
      }, 60_000);
      return value;
    },
  };
}
