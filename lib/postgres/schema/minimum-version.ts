import { isUndefinedObject } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { FEATURE_LEVEL, findOlderProcesses } from "../db/version-gate.ts";

/** What to do about {@link describeTooOld}. */
export const TOO_OLD_REMEDY = "Run a newer version, or restore a backup from before the upgrade.";

/** If a later release has raised the database's minimum version above this code, a sentence that says so. */
export async function describeTooOld(db: Pick<Tx, "query">): Promise<string | undefined> {
  const text = `select version from migration.minimum_version where feature_level > ${FEATURE_LEVEL}`;
  try {
    const [minimum] = (await db.query<{ version: string }>({ text })).rows;
    return (
      minimum && `This version of Weir is too old for the database, which needs ${minimum.version} or newer.`
    );
  } catch (error) {
    if (isUndefinedObject(error)) return undefined;
    throw error;
  }
}

/** The first release that keeps row groups and short indices beside OpenSearch. */
const OPENSEARCH_MINIMUM = { version: "0.15.0", level: 35 } as const;

const IS_RAISED = `select from migration.minimum_version where feature_level >= ${OPENSEARCH_MINIMUM.level}`;
const RAISE = `
update migration.minimum_version set version = '${OPENSEARCH_MINIMUM.version}', feature_level = ${OPENSEARCH_MINIMUM.level}
where feature_level < ${OPENSEARCH_MINIMUM.level}`;

/** An older process that has lost its connection or is being restarted is back within this time. */
const RETURN_MS = 60_000;
/** For a database on which this process has seen an older one, since when it has seen none, by `performance.now()`. */
const absentSince = new WeakMap<Database, number>();

/**
 * Shuts out Weir 0.14, unless one of its processes is running or has just been, and returns whether it is shut out. That release
 * would store, erase and expire events in OpenSearch without their row groups and short indices. Call it outside a transaction.
 */
export async function raiseMinimumVersion(db: Database): Promise<boolean> {
  if ((await db.pool.query(IS_RAISED)).rowCount === 1) return true;
  if ((await findOlderProcesses(db.pool)).length > 0) {
    absentSince.set(db, Infinity);
    return false;
  }
  if (absentSince.get(db) === Infinity) absentSince.set(db, performance.now());
  if (performance.now() - (absentSince.get(db) ?? -Infinity) < RETURN_MS) return false;
  // A process that has started just now exits at its next check. Until then, triggers keep it from storing and erasing.
  await db.pool.query(RAISE);
  return true;
}
