import type { Connection } from "../driver.ts";
import { DEFAULT_RULES, type GuardRules } from "../guard-rules.ts";
import { watchForRollback } from "./pg.ts";
import { callWithRunner, type QueryRunner } from "./typeorm-runner.ts";

// The adapter for TypeORM. Tested with 0.3 and 1.1.

/** A data source, an entity manager, a repository or a query runner. */
interface TypeOrmObject {
  readonly manager?: TypeOrmObject;
  readonly queryRunner?: QueryRunner;
  readonly driver?: { readonly master?: unknown };
}

const RULES: GuardRules = {
  ...DEFAULT_RULES,
  savepointMethods: [],
  // Only a query builder gets a proxy, so that the guard notices a write that never runs.
  canQuery: (result) => "getQueryAndParameters" in result,
};

/** The pg pool of a data source that has been initialised. */
export function poolOfTypeOrm(db: TypeOrmObject): unknown {
  return db.driver?.master;
}

/**
 * Throws a TypeError if typeorm-transactional manages a data source, and does not know the transaction of `runner`. It would run
 * the application's services in transactions of their own, which a retry repeats.
 */
export function rejectTransactionalAddOn(db: TypeOrmObject, runner?: QueryRunner): void {
  // The add-on's getter returns the manager of the transaction that services join.
  const isPatched = Reflect.getOwnPropertyDescriptor(db, "manager")?.get !== undefined;
  if ("@transactional/data-source" in db && (!runner || (isPatched && db.manager?.queryRunner !== runner)))
    throw new TypeError(
      "With typeorm-transactional, your services would not join the inbox's transaction. " +
        "Pass (run) => runInTransaction(() => run(dataSource.manager)) to createInbox.",
    );
}

/** The connection of a transaction of TypeORM, or undefined for another library's. */
export function typeOrmConnection(tx: TypeOrmObject): Connection | undefined {
  const runner = (tx.manager ?? tx).queryRunner;
  if (runner === undefined || !("isTransactionActive" in runner)) return undefined;
  rejectTransactionalAddOn(runner.dataSource ?? runner.connection, runner);
  return {
    own: { query: (text, values) => runner.query(text, values) },
    rules: RULES,
    hasRolledBack: watchForRollback(runner.databaseConnection),
    callHandler: (guard, handle) => callWithRunner(runner, guard, () => handle(tx)),
  };
}
