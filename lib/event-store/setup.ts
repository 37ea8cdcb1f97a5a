import { type Age } from "#core/store/age.ts";
import { isLockTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { applyMigrations, type MigrationOptions, openMigrationPool } from "#postgres/schema/migrate.ts";
import { OperatorError } from "#runtime/service.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { describeMismatch, readStoreChoice, USES_OPENSEARCH } from "./installation.ts";
import { chooseLog, LOG_NAMES } from "./log-choice.ts";
import { openCluster } from "./opensearch/cluster.ts";
import { setUpOpenSearch, type SetUpOptions } from "./opensearch/setup.ts";
import { areEventsHidden, setUpStore } from "./postgres/index.ts";

/** Options for {@link migrate}. */
export interface MigrateOptions extends MigrationOptions {
  /** The time that the event store is prepared for. Default: now. */
  readonly now?: Date;
  /** How long events are kept, which decides how the event store divides time. Default: forever. */
  readonly retention?: Age | undefined;
}

/** Runs {@link applyMigrations}, and creates the table partitions that PostgreSQL's store needs. */
export function migrate(options: MigrateOptions): Promise<readonly string[]> {
  const { now = new Date(), logger, retention } = options;
  return applyMigrations(options, {
    // Migrations may change any table, whichever store is used.
    settings: USES_OPENSEARCH,
    async setUp() {
      await using db = openMigrationPool(options);
      if (await areEventsHidden(db)) return;
      await setUpStore(db, now, logger, await readAgeInForce(db, retention)).catch((error: unknown) => {
        // Weir must be able to start during a backup.
        if (!isLockTimeout(error)) throw error;
        logger.warn(
          "Another transaction is using the events, so the workers will create the missing table partitions later",
        );
      });
    },
  });
}

/** Runs {@link chooseLog} on a migrated database. */
export async function recordLog(database: MigrationOptions, kind: EventLogKind): Promise<void> {
  await using db = openMigrationPool(database);
  await chooseLog(db, kind);
  database.logger.info(`The event log is in ${LOG_NAMES[kind]}`);
}

/** Sets OpenSearch up if it is configured, and otherwise checks that the installation does not use it. */
export async function prepareStore(
  database: MigrationOptions,
  opensearch: OpenSearchConfig | undefined,
  options: SetUpOptions,
): Promise<void> {
  await using db = openMigrationPool(database);
  if (opensearch === undefined) {
    const mismatch = describeMismatch(await readStoreChoice(db.pool), undefined);
    if (mismatch !== undefined) throw new OperatorError(mismatch);
    return;
  }
  await using cluster = await openCluster(opensearch);
  await setUpOpenSearch(cluster, db, database.logger, {
    ...options,
    retention: await readAgeInForce(db, options.retention),
  });
}

/** A period that waits for consent must not change how the store divides time. */
async function readAgeInForce(db: Database, age: Age | undefined): Promise<Age | undefined> {
  return age && (await readRuleInForce(db, { age, drop: false })).age;
}
