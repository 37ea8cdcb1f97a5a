import { openDoctorPool } from "#postgres/diagnose.ts";
import {
  checkChosenDatabase,
  FOREIGN_DATABASE_REMEDY,
  ForeignDatabaseError,
} from "#postgres/schema/chosen-database.ts";
import { chosenDatabaseVariable, type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

const check = "Database";

/** If DATABASE_URL is set, says which database Weir uses. A problem means that it is another application's. */
export async function reportChosenDatabase({ database }: Pick<Config, "database">): Promise<Finding[]> {
  await using db = openDoctorPool(database);
  try {
    const chosen = await checkChosenDatabase(db.pool, database.url);
    return chosen === undefined ? [] : [{ check, status: "ok", message: `It is ${chosen}.` }];
  } catch (error) {
    if (error instanceof ForeignDatabaseError)
      return [{ check, status: "problem", message: error.problem, remedy: FOREIGN_DATABASE_REMEDY }];
    // The PostgreSQL checks report why.
    return [
      {
        check,
        status: "note",
        message: `It is the database in ${chosenDatabaseVariable()}, and could not be read.`,
      },
    ];
  }
}
