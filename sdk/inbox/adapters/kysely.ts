import { queryText } from "../../outbox-transaction.ts";
import { type Connection, type Driver, guardedConnection, type Run } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard-rules.ts";
import { createCallbackDriver } from "./callback.ts";

// The adapter for Kysely. Tested with 0.27, 0.28 and 0.29.

interface Kysely {
  getExecutor?(): { readonly adapter?: object };
  transaction(): { execute(run: Run<object>): Promise<unknown> };
}

const RULES: GuardRules = {
  ...DEFAULT_RULES,
  builderMethods: ["$call", "$if"],
  sqlMethods: ["executeQuery"],
  // Only recent versions pass PostgreSQL's tag on.
  mayBeRollback(answer) {
    const { rows, numAffectedRows } = answer as { rows: unknown[]; numAffectedRows?: bigint };
    return numAffectedRows === undefined && (rows.length === 0 || DEFAULT_RULES.mayBeRollback(rows[0]));
  },
  // These two return only the start of a statement.
  isLazyWrite: (result, name) =>
    name !== "insertInto" && name !== "updateTable" && DEFAULT_RULES.isLazyWrite(result, name),
};

/** The driver for a client of Kysely, or undefined for another library's. */
export function kyselyDriver(client: object): Driver | undefined {
  if (!("executeQuery" in client && "transaction" in client)) return undefined;
  const db = client as Kysely;
  return {
    ...createCallbackDriver((run) => db.transaction().execute(run), kyselyConnection),
    // Kysely's copies, such as the result of withSchema, keep the adapter.
    pool: db.getExecutor?.().adapter ?? db,
  };
}

/** The connection of a transaction of Kysely. */
export function kyselyConnection(tx: object): Connection {
  const connection = guardedConnection(tx, RULES);
  /** The dialect for postgres.js goes on after its connection has closed, outside the transaction. */
  async function verify(): Promise<void> {
    let isPg = false;
    // Kysely hides its dialect, but only pg calls this method of a parameter.
    const values = [{ toPostgres: () => String((isPg = true)) } as never];
    await queryText(connection.own, { text: "select $1::text", values }, "The inbox");
    if (!isPg)
      throw new TypeError(
        "The inbox needs Kysely's PostgresDialect with a pg pool. With another dialect, such as that for postgres.js, a query can run outside the transaction.",
      );
  }
  return { ...connection, verify };
}
