import { isUndefinedObject } from "../db/errors.ts";
import { type Tx } from "../db/tx.ts";
import { FEATURE_LEVEL } from "../db/version-gate.ts";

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
