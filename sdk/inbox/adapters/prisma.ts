import { queryText } from "../../outbox-transaction.ts";
import { type Connection, type Driver, guardedConnection, type Run } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard.ts";
import { createCallbackDriver } from "./callback.ts";
import { checkPgOptions, type PgOptions } from "./pg.ts";

// The adapter for Prisma. Tested with 6.19 and 7.10, on @prisma/adapter-pg.

interface PrismaClient {
  /** Prisma's internals. The inbox also works without them. */
  readonly _engineConfig?: {
    readonly adapter?: {
      readonly adapterName?: string;
      readonly config?: PgOptions;
      readonly externalPool?: object;
    };
  };
  readonly _extensions?: { getAllQueryCallbacks?(model: string, operation: string): unknown[] };
  $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown>;
  $transaction(run: Run<object>, options: { maxWait: number; timeout: number }): PromiseLike<unknown>;
}

/** The largest time that Prisma accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const EXTENSION_ADVICE =
  "Pass the client without that extension to createInbox, and run set_config on tx in the handler.";

const RULES: GuardRules = {
  savepointMethods: ["$transaction"],
  // An extension can return the application's own objects, so an instance of a class gets no proxy.
  canQuery: (result) =>
    "then" in result || (result.constructor?.name === "Object" && DEFAULT_RULES.canQuery(result)),
  // Every query counts, because `$queryRaw` and an extension's methods can write too.
  isLazyWrite: (result) => Reflect.get(result, Symbol.toStringTag) === "PrismaPromise",
  sqlOf: (name, [text]) =>
    /^\$(execute|query)Raw/.test(String(name)) &&
    ((text as { sql?: string } | undefined)?.sql ?? String(text)),
};

/** The driver for a client of Prisma, or undefined for another library's. */
export function prismaDriver(client: object): Driver | undefined {
  const db = client as PrismaClient;
  if (typeof db.$transaction !== "function") return undefined;
  const { _engineConfig: engine, _extensions: extensions } = db;
  const pgOptions = engine?.adapter?.adapterName === "@prisma/adapter-pg" ? engine.adapter.config : undefined;
  const warnings = checkPgOptions(pgOptions);
  // The inbox's own statements bypass an extension of the models, so only the extension's source can show what it does.
  const hooks = extensions?.getAllQueryCallbacks?.("$allModels", "create");
  if (hooks?.some((hook) => String(hook).includes("$transaction")))
    warnings.push(
      `a Prisma extension seems to run queries in transactions of its own, which the inbox cannot roll back. ${EXTENSION_ADVICE}`,
    );
  function transact(run: Run<object>, timeoutMs: number): PromiseLike<unknown> {
    const timeout = Math.min(timeoutMs, MAX_TIMEOUT_MS);
    return db.$transaction(run, { maxWait: timeout, timeout });
  }
  return {
    ...createCallbackDriver(transact, (tx) => guardedConnection(tx, RULES)),
    // Prisma 6 loses a connection that closes during a transaction.
    runElsewhere: (statement) =>
      queryText({ query: (text, values) => db.$queryRawUnsafe(text, ...values) }, statement, "The inbox"),
    pool: engine?.adapter?.externalPool ?? engine ?? db,
    poolSize: pgOptions && (pgOptions.max ?? 10),
    warnings,
    noTransactionError: `A Prisma extension runs each query in a transaction of its own. ${EXTENSION_ADVICE}`,
  };
}

/** The connection of a transaction of Prisma, or undefined for another library's. */
export function prismaConnection(tx: object): Connection | undefined {
  return "$queryRawUnsafe" in tx ? guardedConnection(tx, RULES) : undefined;
}
