import { eq } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { eventTypes } from "../schema/tables/event-types.ts";

/** The event types that tenants may see. */
export interface PublicTypes {
  /**
   * Returns the types as they were at most five seconds ago, and the same set for as long as they do not change. Rejects
   * if they cannot be read, so that a type never stays public by accident.
   */
  current(): Promise<ReadonlySet<string>>;
  /** Makes the next call read them again. */
  invalidate(): void;
}

const MAX_AGE_MS = 5_000;

/** Reads the public types on demand. `db` must be the primary, because a replica can lag by any amount. */
export function createPublicTypes(db: Database): PublicTypes {
  let latest: ReadonlySet<string> = new Set();
  let cached: { readonly at: number; readonly types: Promise<ReadonlySet<string>> } | undefined;

  async function read(): Promise<ReadonlySet<string>> {
    const rows = await ormRead(db)
      .select({ type: eventTypes.type })
      .from(eventTypes)
      .where(eq(eventTypes.public, true));
    if (rows.length !== latest.size || !rows.every(({ type }) => latest.has(type)))
      latest = new Set(rows.map(({ type }) => type));
    return latest;
  }

  return {
    current() {
      if (cached === undefined || performance.now() - cached.at > MAX_AGE_MS) {
        cached = { at: performance.now(), types: read() };
        cached.types.catch(() => (cached = undefined));
      }
      return cached.types;
    },
    invalidate: () => (cached = undefined),
  };
}
