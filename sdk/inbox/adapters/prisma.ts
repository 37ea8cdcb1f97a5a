import { queryText } from "../../outbox-transaction.ts";
import { type Connection, type Driver, guardedConnection, type Run } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard-rules.ts";
import { createCallbackDriver } from "./callback.ts";
import type { PgOptions } from "./pg.ts";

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
  readonly _extensions?: { isEmpty?(): boolean };
  $extends(extension: object): PrismaClient;
  $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown>;
  $transaction(run: Run<object>, options: { maxWait: number; timeout: number }): PromiseLike<unknown>;
}

/** What Prisma passes to a query extension. */
interface Operation {
  readonly operation: string;
  readonly args: unknown;
  readonly query: (args: unknown) => unknown;
  readonly __internalParams?: { readonly transaction?: { readonly kind: string } };
}

/** The largest time that Prisma accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const OWN_TRANSACTIONS =
  "A Prisma extension runs queries in transactions of its own, which the inbox cannot roll back. " +
  "Pass the client without that extension to createInbox, and run set_config on tx in the handler.";
/** The operations of a model that only read. */
const READ = /^(find|count$|aggregate$|groupBy$)/;

const RULES: GuardRules = {
  savepointMethods: ["$transaction"],
  // An extension can return the application's own objects, so an instance of a class gets no proxy.
  canQuery: (result) =>
    "then" in result || (result.constructor?.name === "Object" && DEFAULT_RULES.canQuery(result)),
  // Even `$queryRaw` can write.
  isLazyWrite: (result) =>
    Reflect.get(result, Symbol.toStringTag) === "PrismaPromise" &&
    !READ.test(Reflect.get(result, "spec")?.action),
  sqlMethods: ["$executeRaw", "$executeRawUnsafe", "$queryRaw", "$queryRawUnsafe"],
  mayBeRollback: (answer) => answer === 0 || Object(answer).length === 0,
};

/** The driver for a client of Prisma, or undefined for another library's. */
export function prismaDriver(client: object): Driver | undefined {
  const db = client as PrismaClient;
  if (typeof db.$transaction !== "function") return undefined;
  const { _engineConfig: engine, _extensions: extensions } = db;
  const pgOptions = engine?.adapter?.adapterName === "@prisma/adapter-pg" ? engine.adapter.config : undefined;
  const isExtended = extensions?.isEmpty?.() === false;
  const checked = isExtended ? db.$extends({ query: { $allOperations: refuseMovedWrite } }) : db;
  function transact(run: Run<object>, timeoutMs: number): PromiseLike<unknown> {
    const timeout = Math.min(timeoutMs, MAX_TIMEOUT_MS);
    return checked.$transaction(run, { maxWait: timeout, timeout });
  }
  return {
    ...createCallbackDriver(transact, prismaConnection),
    // Prisma 6 loses a connection that closes during a transaction.
    runElsewhere: (statement) =>
      queryText({ query: (text, values) => db.$queryRawUnsafe(text, ...values) }, statement, "The inbox"),
    pool: engine?.adapter?.externalPool ?? engine ?? db,
    poolSize: pgOptions && (pgOptions.max ?? 10),
    lacksConnectionTimeout: pgOptions && !pgOptions.connectionTimeoutMillis,
    noTransactionError: OWN_TRANSACTIONS,
  };
}

/** The connection of a transaction of Prisma. */
export function prismaConnection(tx: object): Connection {
  return guardedConnection(tx, RULES);
}

/** Runs after the application's extensions, and so sees if one of them has put the query into `$transaction([…])`. */
function refuseMovedWrite({ operation, args, query, __internalParams: request }: Operation): unknown {
  if (request?.transaction?.kind === "batch" && !READ.test(operation)) throw new TypeError(OWN_TRANSACTIONS);
  return query(args);
}
