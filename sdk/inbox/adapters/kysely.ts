import { type Connection, type Driver, guardedConnection, type Run } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard.ts";
import { createCallbackDriver } from "./callback.ts";

// The adapter for Kysely. Tested with 0.27, 0.28 and 0.29 on pg, and with 0.28 and 0.29 on postgres.js.

interface Kysely {
  getExecutor?(): { readonly adapter?: object };
  transaction(): { execute(run: Run<object>): Promise<unknown> };
}

const RULES: GuardRules = {
  ...DEFAULT_RULES,
  builderMethods: ["$call", "$if"],
  sqlOf: (name, [query]) => name === "executeQuery" && (query as { sql?: string } | undefined)?.sql,
};

/** The driver for a client of Kysely, or undefined for another library's. */
export function kyselyDriver(client: object): Driver | undefined {
  if (!("executeQuery" in client && "transaction" in client)) return undefined;
  const db = client as Kysely;
  return {
    ...createCallbackDriver(
      (run) => db.transaction().execute(run),
      (tx) => guardedConnection(tx, RULES),
    ),
    // Kysely's copies, such as the result of withSchema, keep the adapter.
    pool: db.getExecutor?.().adapter ?? db,
  };
}

/** The connection of a transaction of Kysely, or undefined for another library's. */
export function kyselyConnection(tx: object): Connection | undefined {
  return "executeQuery" in tx ? guardedConnection(tx, RULES) : undefined;
}
