import { ALL_EVENTS, type FullVisibility } from "#core/tenants/visibility.ts";

import { eq } from "../db/drizzle.ts";
import { type Orm, ormRead } from "../db/orm.ts";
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
    const types = await readPublicTypes(ormRead(db));
    if (types.size !== latest.size || ![...types].every((type) => latest.has(type))) latest = types;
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

/** Reads which events the subscriptions of a tenant may get now, or without a tenant, those of the operator. */
export async function readVisibility(
  reader: Pick<Orm, "select">,
  tenant: string | undefined,
): Promise<FullVisibility> {
  return tenant === undefined ? ALL_EVENTS : { tenant, publicTypes: await readPublicTypes(reader) };
}

async function readPublicTypes(reader: Pick<Orm, "select">): Promise<ReadonlySet<string>> {
  const rows = await reader
    .select({ type: eventTypes.type })
    .from(eventTypes)
    .where(eq(eventTypes.public, true));
  return new Set(rows.map(({ type }) => type));
}
