import { weirCommand } from "#runtime/installation.ts";
import { isPermissionDenied } from "#postgres/db/errors.ts";
import { pendingMigrations } from "#postgres/schema/migrate.ts";
import { type Database, probe } from "#postgres/db/pool.ts";

/** Tracks whether the database has all the migrations that this code needs. */
export interface SchemaWatch {
  /** The readiness probe: reports an unavailable database or pending migrations. */
  probe(): Promise<string | undefined>;
  /** Describes the migrations that were pending at the last successful probe. undefined if there were none. */
  readonly behind: string | undefined;
}

/** Creates the watch. Only the readiness probe checks the schema, so queries pay nothing for it. */
export function createSchemaWatch(database: Database): SchemaWatch {
  let behind: string | undefined;
  return {
    async probe() {
      const unavailable = await probe(database);
      if (unavailable !== undefined) return unavailable;
      const pending = await pendingMigrations(database).catch((error: unknown) => {
        // A restricted role may read events but not the migration history. Assume that its schema is current.
        if (isPermissionDenied(error)) return [];
        throw error;
      });
      behind =
        pending.length === 0
          ? undefined
          : `the schema is behind: the database lacks ${pending.join(", ")}: run \`${weirCommand("migrate")}\``;
      return behind;
    },
    get behind() {
      return behind;
    },
  };
}
