import { and, count, eq, gt, type SQL, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { rejections, sources } from "../schema/tables/sources.ts";
import { type RejectionRow } from "./activity.ts";

/** A stored source. Times are in microseconds since 1970. */
export type SourceRow = typeof sources.$inferSelect;

/** What an update can change. */
export type SourceSettings = Pick<SourceRow, "description" | "scheme" | "locations" | "tenant" | "kept">;

/** A source as the API shows it. */
export interface FoundSource {
  readonly source: SourceRow;
  readonly lastRejection: RejectionRow | null;
}

/** The most sources of an installation. Every server keeps all of them in memory. */
export const MAX_SOURCES = 1_000;

/** Stores a source, unless its id is taken or there are {@link MAX_SOURCES}. */
export function createSource(
  db: Database,
  values: SourceSettings &
    Pick<
      typeof sources.$inferInsert,
      "id" | "secrets" | "idCoversQuery" | "readsArrays" | "readsShopifyEvents"
    >,
): Promise<FoundSource | "exists" | "limit"> {
  return transaction(db, async (tx) => {
    await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.source'))" });
    const [existing] = await orm(tx).select({ count: count() }).from(sources);
    if (existing!.count >= MAX_SOURCES) return "limit";
    const [source] = await orm(tx).insert(sources).values(values).onConflictDoNothing().returning();
    return source === undefined ? "exists" : { source, lastRejection: null };
  });
}

/** Returns every source. */
export function loadSources(db: Database): Promise<readonly SourceRow[]> {
  return ormRead(db).select().from(sources);
}

function selectSources(from: ReturnType<typeof ormRead>, where: SQL) {
  const newest = (condition: SQL) =>
    sql`(select max(id) from admin.source_rejection as own where own.source = ${sources.key} and ${condition})`;
  // A browser's GET must not hide why events are rejected.
  const latest = sql`coalesce(${newest(sql`own.reason <> 'METHOD_NOT_ALLOWED'`)}, ${newest(sql`true`)})`;
  return from
    .select({ source: sources, lastRejection: rejections })
    .from(sources)
    .leftJoin(rejections, and(eq(rejections.source, sources.key), eq(rejections.id, latest)))
    .where(where);
}

/** Returns a source, or undefined if there is none. */
export async function findSource(
  db: Database,
  id: string,
  signal?: AbortSignal,
): Promise<FoundSource | undefined> {
  const [found] = await selectSources(ormRead(db, signal), eq(sources.id, id));
  return found;
}

/** Lists the sources whose ids follow `after`. */
export function listSources(
  db: Database,
  { after, limit }: { readonly after: string; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly FoundSource[]> {
  return selectSources(ormRead(db, signal), gt(sources.id, after)).orderBy(sources.id).limit(limit);
}

async function lockSource(tx: Tx, id: string): Promise<FoundSource | undefined> {
  await orm(tx).select({ key: sources.key }).from(sources).where(eq(sources.id, id)).for("update");
  const [found] = await selectSources(orm(tx), eq(sources.id, id));
  return found;
}

/**
 * Changes a source and returns it, or undefined if there is none.
 *
 * @param change gets the locked row. If it throws, nothing changes.
 */
export function updateSource(
  db: Database,
  id: string,
  change: (
    current: SourceRow,
  ) => (SourceSettings & Pick<SourceRow, "readsArrays">) | Pick<SourceRow, "secrets" | "oldSecretExpiresAt">,
): Promise<FoundSource | undefined> {
  return transaction(db, async (tx) => {
    const found = await lockSource(tx, id);
    if (found === undefined) return undefined;
    const { key, revision } = found.source;
    const [source] = await orm(tx)
      .update(sources)
      .set({ ...change(found.source), revision: revision + 1, updatedAt: sql`now()` })
      .where(eq(sources.key, key))
      .returning();
    return { ...found, source: source! };
  });
}

/**
 * Deletes a source with its rejections and returns it, or undefined if there is none.
 *
 * @param check gets the locked row. If it throws, nothing is deleted.
 */
export function deleteSource(
  db: Database,
  id: string,
  check: (current: SourceRow) => void,
): Promise<FoundSource | undefined> {
  return transaction(db, async (tx) => {
    const found = await lockSource(tx, id);
    if (found === undefined) return undefined;
    check(found.source);
    await orm(tx).delete(sources).where(eq(sources.key, found.source.key));
    return found;
  });
}

/** The ids of the keys that encrypt the secrets of any source. */
export async function listSourceKeys(db: Database): Promise<readonly Uint8Array[]> {
  const rows = await ormRead(db)
    .selectDistinct({ keyId: sql<Uint8Array>`substr(${sources.secrets}, 1, 8)` })
    .from(sources);
  return rows.map(({ keyId }) => keyId);
}
