import { hasSqlState } from "../deliveries/describe-error.ts";
import { queryText, rejectUnusableDrizzle, type Transaction } from "../outbox-transaction.ts";
import type { Driver } from "./driver.ts";
import {
  checkPgOptions,
  createPgDriver,
  type DrizzleSession,
  type PgOptions,
  type PgPool,
} from "./pg-driver.ts";

/** The callback of a library's transaction. */
export type Run<Tx> = (tx: Tx) => Promise<void>;

/** The members by which libraries are recognised, so that none has to be installed. */
interface AnyDatabase extends Partial<PgPool> {
  readonly $client?: AnyDatabase;
  readonly session?: DrizzleSession;
  readonly isTransaction?: boolean;
  readonly executeQuery?: unknown;
  readonly begin?: unknown;
  getExecutor?(): { readonly adapter?: object };
  /** TypeORM's driver, which has its pg pool once the data source is initialised. */
  readonly driver?: { readonly master?: object };
  /** Prisma's internals. The inbox also works without them. */
  readonly _engineConfig?: {
    readonly adapter?: {
      readonly adapterName?: string;
      readonly config?: PgOptions;
      readonly externalPool?: object;
    };
  };
  readonly _extensions?: { getAllQueryCallbacks?(model: string, operation: string): unknown[] };
  $queryRawUnsafe?(text: string, ...values: unknown[]): Promise<unknown>;
  $transaction?(run: Run<object>, options: { maxWait: number; timeout: number }): PromiseLike<unknown>;
  transaction?(run?: Run<object>): PromiseLike<unknown> & { execute(run: Run<object>): Promise<unknown> };
}

/** The largest time that Prisma accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/**
 * Returns the driver for the first argument of `createInbox`, and its option `pool`. Throws a TypeError if the inbox cannot
 * work with them.
 */
export function driverFor(database: unknown, namedPool: unknown): Driver {
  const db = Object(database) as AnyDatabase;
  const driver = createLibraryDriver(database);
  const ownPool = [driver.pool, db.driver?.master].find(isPgPool);
  if (namedPool !== undefined && !isPgPool(namedPool))
    throw new TypeError("The option pool must be the pg pool that your database library uses.");
  if (namedPool && ownPool && namedPool !== ownPool)
    throw new TypeError("The option pool is not the pool that this database client uses. Remove the option.");
  const pool = namedPool ?? ownPool;
  if (pool === undefined || driver.extraConnection) return driver;
  // The library runs the transactions, and the inbox does everything else on the pool.
  const direct = createPgDriver(pool);
  const warnings = [...(driver.warnings ?? []), ...direct.warnings!];
  return { ...driver, ...direct, transact: driver.transact, warnings };
}

function createLibraryDriver(database: unknown): Driver {
  const db = Object(database) as AnyDatabase;
  rejectUnusableDrizzle(db, "createInbox");
  const connection = db.$client ?? db;
  if (isPgPool(connection) && (db === connection || db.session?.client === connection))
    return createPgDriver(connection, db.session);
  if ((typeof connection.connect === "function" && "connectionParameters" in connection) || isTransaction(db))
    throw new TypeError(
      "createInbox needs a pool, and not one connection or transaction, because each handler needs a transaction of its own.",
    );
  if (typeof db.$transaction === "function") return createPrismaDriver(db);
  if (typeof db.transaction === "function")
    return {
      ...createDriver((run) => (db.executeQuery ? db.transaction!().execute(run) : db.transaction!(run))),
      // Kysely's copies, such as the result of withSchema, keep the adapter.
      pool: db.getExecutor?.().adapter ?? connection,
      poolSize: connection.options?.max,
    };
  if (typeof database === "function" && db.begin === undefined)
    return {
      ...createDriver((run) => (database as (run: Run<object>) => PromiseLike<unknown>)(run)),
      pool: database,
      noTransactionError: "The function that was passed to createInbox has not begun a transaction.",
    };
  throw new TypeError(
    "createInbox takes a pg pool, or a client of Drizzle, Prisma, Kysely or TypeORM. With another library, pass a function such as (run) => sql.begin(run).",
  );
}

const EXTENSION_ADVICE =
  "Pass the client without that extension to createInbox, and run set_config on tx in the handler.";

function createPrismaDriver(db: AnyDatabase): Driver {
  const { _engineConfig: engine, _extensions: extensions } = db;
  const pgOptions = engine?.adapter?.adapterName === "@prisma/adapter-pg" ? engine.adapter.config : undefined;
  const warnings = checkPgOptions(pgOptions);
  // The inbox's own statements bypass an extension of the models, so only the extension's source can show what it does.
  if (
    extensions
      ?.getAllQueryCallbacks?.("$allModels", "create")
      .some((hook) => String(hook).includes("$transaction"))
  )
    warnings.push(
      `a Prisma extension seems to run queries in transactions of its own, which the inbox cannot roll back. ${EXTENSION_ADVICE}`,
    );
  return {
    ...createDriver((run, timeoutMs) => {
      const timeout = Math.min(timeoutMs, MAX_TIMEOUT_MS);
      return db.$transaction!(run, { maxWait: timeout, timeout });
    }),
    // Prisma 6 loses a connection that closes during a transaction.
    runElsewhere: (statement) =>
      queryText({ query: (text, values) => db.$queryRawUnsafe!(text, ...values) }, statement, "The inbox"),
    pool: engine?.adapter?.externalPool ?? engine ?? db,
    poolSize: pgOptions && (pgOptions.max ?? 10),
    warnings,
    noTransactionError: `A Prisma extension runs each query in a transaction of its own. ${EXTENSION_ADVICE}`,
  };
}

function isPgPool(value: unknown): value is PgPool {
  const { idleCount, connect } = Object(value) as Record<string, unknown>;
  return typeof idleCount === "number" && typeof connect === "function";
}

function isTransaction(db: AnyDatabase): boolean {
  return db.isTransaction === true || "rollback" in db;
}

/** A driver for a library that keeps its connections to itself. */
function createDriver(
  transact: (run: Run<object>, timeoutMs: number) => PromiseLike<unknown>,
): Pick<Driver, "transact" | "runElsewhere"> {
  return {
    transact: async (work, { timeoutMs }) =>
      await transact(
        (tx) => work({ own: tx as Transaction, forHandler: ({ protect }) => protect(tx) }),
        timeoutMs,
      ),
    async runElsewhere(statement) {
      let value = "";
      await transact(async (tx) => {
        value = await queryText(tx as Transaction, statement, "The inbox").catch(stallIfPostgresJsClosed);
      }, 60_000);
      return value;
    },
  };
}

/** Once a callback settles, postgres.js 3 sends ROLLBACK even on a closed connection, which ends the process. */
function stallIfPostgresJsClosed(error: Error): Promise<never> {
  const { name } = (error.cause ?? error) as Error;
  const isClosed =
    hasSqlState(error, "CONNECTION_CLOSED") || (name === "PostgresError" && hasSqlState(error, "57P01"));
  return isClosed ? new Promise(() => {}) : Promise.reject(error);
}
