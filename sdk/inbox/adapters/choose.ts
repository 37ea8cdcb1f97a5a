import { adviceForUnadapted } from "../../outbox-transaction.ts";
import { type Connection, type Driver, guardedConnection, type Run } from "../driver.ts";
import { DEFAULT_RULES } from "../guard-rules.ts";
import { createCallbackDriver } from "./callback.ts";
import { drizzleOnPgDriver } from "./drizzle.ts";
import { kyselyConnection, kyselyDriver } from "./kysely.ts";
import { createPgDriver, isPgClient, isPgPool, watchForRollback } from "./pg.ts";
import { prismaConnection, prismaDriver } from "./prisma.ts";
import { poolOfTypeOrm, rejectTransactionalAddOn, typeOrmConnection } from "./typeorm.ts";

// Chooses the adapter for what the application has passed. Libraries are recognised by their members, so that none has to
// be installed.

/** The members that several libraries have. */
interface AnyDatabase {
  readonly $client?: AnyDatabase;
  readonly options?: { readonly max?: number };
  readonly isTransaction?: boolean;
  transaction?(run: Run<object>): PromiseLike<unknown>;
}

/**
 * Returns the driver for the first argument of `createInbox`, and its option `pool`. Throws a TypeError if the inbox cannot
 * work with them.
 */
export function driverFor(database: unknown, namedPool: unknown): Driver {
  const driver = createLibraryDriver(Object(database) as AnyDatabase);
  const ownPool = [driver.pool, poolOfTypeOrm(database as object)].find(isPgPool);
  if (namedPool !== undefined && !isPgPool(namedPool))
    throw new TypeError("The option pool must be the pg pool that your database library uses.");
  if (namedPool && ownPool && namedPool !== ownPool)
    throw new TypeError("The option pool is not the pool that this database client uses. Remove the option.");
  const pool = namedPool ?? ownPool;
  if (pool === undefined || driver.extraConnection) return driver;
  // The library runs the transactions, and the inbox does everything else on the pool.
  return { ...driver, ...createPgDriver(pool), transact: driver.transact };
}

function createLibraryDriver(db: AnyDatabase): Driver {
  if (isPgPool(db)) return createPgDriver(db);
  const advice = adviceForUnadapted(db);
  if (advice)
    throw new TypeError(
      `createInbox cannot use ${advice} Give createInbox a transaction function that passes this value to run.`,
    );
  rejectTransactionalAddOn(db as object);
  const client = db.$client ?? db;
  if (isPgClient(client) || db.isTransaction === true || "rollback" in db)
    throw new TypeError(
      "createInbox needs a pool, and not one connection or transaction, because each handler needs a transaction of its own.",
    );
  const driver = drizzleOnPgDriver(db) ?? prismaDriver(db) ?? kyselyDriver(db);
  if (driver) return driver;
  if (typeof db.transaction === "function")
    return {
      ...createCallbackDriver((run) => db.transaction!(run), connectionOf),
      pool: client,
      poolSize: client.options?.max,
    };
  if (typeof db === "function" && !("begin" in db))
    return {
      ...createCallbackDriver((run) => (db as (run: Run<object>) => PromiseLike<unknown>)(run), connectionOf),
      pool: db,
      noTransactionError: "The function that was passed to createInbox has not begun a transaction.",
    };
  throw new TypeError(
    "createInbox takes a pg pool, or a client of Drizzle, Prisma, Kysely or TypeORM. With another library, pass a function such as (run) => sql.begin(run).",
  );
}

/** A transaction function shows its library only when it passes a transaction. */
function connectionOf(tx: object): Connection {
  // The inbox's first statement says what is wrong with a value that is no transaction.
  const given = Object(tx) as object;
  if ("$queryRawUnsafe" in given) return prismaConnection(given);
  if ("executeQuery" in given) return kyselyConnection(given);
  return (
    typeOrmConnection(given) ?? {
      ...guardedConnection(given, DEFAULT_RULES),
      hasRolledBack: watchForRollback(given),
    }
  );
}
