import { type Outage } from "#runtime/dependency.ts";
import { weirCommand } from "#runtime/installation.ts";
import { isPermissionDenied } from "#postgres/db/errors.ts";
import { listMigrations, pendingMigrations } from "#postgres/schema/migrate.ts";
import { type Database } from "#postgres/db/pool.ts";
import { probe } from "#postgres/db/health/probe.ts";

/** Tracks whether the database has all the migrations that this code needs. */
export interface SchemaWatch {
  /** The readiness probe: reports an unavailable database or pending migrations. `asked` is a statement on the primary's probe connection. */
  probe(asked: Promise<unknown>): Promise<Outage | undefined>;
  /** Describes the migrations that were pending at the last successful probe. undefined if there were none. */
  readonly behind: string | undefined;
  /** What messages call the database. Default "PostgreSQL". */
  readonly name?: string;
  /** Whether the last probe failed for lack of connection slots. */
  readonly isOutOfSlots?: boolean;
}

/** What an error message needs to know about the database that was read. */
export type ReadSource = Pick<SchemaWatch, "behind" | "name" | "isOutOfSlots">;

/** A current schema falls behind only if the database is replaced, which usually shows as an outage first. */
const RECHECK_MS = 30_000;

/** Creates the watch. Only the readiness probe checks the schema, so queries pay nothing for it. */
export function createSchemaWatch(database: Database, isReplica: boolean): SchemaWatch {
  const name = isReplica ? "The read replica (WEIR_READ_DATABASE_URL)" : "PostgreSQL";
  let behind: string | undefined;
  let isOutOfSlots = false;
  let currentAt = -Infinity;
  return {
    name,
    async probe(asked) {
      const unavailable = await probe(database, name, isReplica ? undefined : asked);
      isOutOfSlots = unavailable?.cause === "NO_SLOTS";
      if (unavailable !== undefined) {
        currentAt = -Infinity;
        return unavailable;
      }
      if (performance.now() - currentAt < RECHECK_MS) return undefined;
      const pending = await pendingMigrations(database).catch((error: unknown) => {
        // A restricted role may read events but not the migration history. Assume that its schema is current.
        if (isPermissionDenied(error)) return [];
        throw error;
      });
      behind = pending.length === 0 ? undefined : describePending(pending, isReplica);
      if (behind !== undefined) return { cause: "SCHEMA_BEHIND", text: behind };
      currentAt = performance.now();
      return undefined;
    },
    get isOutOfSlots() {
      return isOutOfSlots;
    },
    get behind() {
      return behind;
    },
  };
}

function describePending(pending: readonly string[], isReplica: boolean): string {
  const [names, migrate] = [listMigrations(pending), `run \`${weirCommand("migrate")}\``];
  return isReplica
    ? `the schema is behind: the read replica lacks ${names}: check that WEIR_READ_DATABASE_URL leads to an up-to-date replica of the primary, and ${migrate} if the primary lacks them too`
    : `the schema is behind: the database lacks ${names}: ${migrate}`;
}
