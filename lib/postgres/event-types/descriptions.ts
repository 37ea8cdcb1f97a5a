import { and, eq, gt, inArray, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { eventTypes } from "../schema/tables/event-types.ts";

/** What users have said about an event type. `schema` and `example` are JSON text, or empty. */
export type TypeDescription = typeof eventTypes.$inferSelect;

/** Returns the description of a type, or undefined if it has none. */
export async function findDescription(
  db: Database,
  type: string,
  signal?: AbortSignal,
): Promise<TypeDescription | undefined> {
  const [row] = await findDescriptions(db, [type], signal);
  return row;
}

/** Returns the descriptions of those types that have one. */
export function findDescriptions(
  db: Database,
  types: readonly string[],
  signal?: AbortSignal,
): Promise<readonly TypeDescription[]> {
  return ormRead(db, signal).select().from(eventTypes).where(inArray(eventTypes.type, types));
}

/**
 * Lists the described types after `after` in byte order, each with the size of its texts in bytes.
 *
 * @param page.containing is compared without the case of ASCII letters.
 */
export function listDescribedTypes(
  db: Database,
  page: {
    readonly after: string;
    readonly containing: string;
    readonly limit: number;
    readonly publicOnly: boolean;
  },
  signal?: AbortSignal,
): Promise<readonly { readonly type: string; readonly bytes: number }[]> {
  const { type, description, schema, example } = eventTypes;
  return ormRead(db, signal)
    .select({
      type,
      bytes: sql<number>`octet_length(${description}) + octet_length(${schema}) + octet_length(${example})`,
    })
    .from(eventTypes)
    .where(
      and(
        gt(type, page.after),
        sql`strpos(lower(${type}), lower(${page.containing} collate "C")) > 0`,
        page.publicOnly ? eq(eventTypes.public, true) : undefined,
      ),
    )
    .orderBy(type)
    .limit(page.limit);
}

/**
 * Writes a description if the stored one still has `etag`, or if there is none and `etag` is empty. Otherwise it changes
 * nothing and returns undefined.
 */
export async function saveDescription(
  db: Database,
  { etag, ...values }: TypeDescription,
): Promise<TypeDescription | undefined> {
  const [row] =
    etag === ""
      ? await orm(db.pool).insert(eventTypes).values(values).onConflictDoNothing().returning()
      : await orm(db.pool)
          .update(eventTypes)
          .set({ ...values, etag: sql`default` })
          .where(and(eq(eventTypes.type, values.type), eq(eventTypes.etag, etag)))
          .returning();
  return row;
}

/** Deletes a description if it still has this etag, and returns whether it did. */
export async function deleteDescription(
  db: Database,
  { type, etag }: Pick<TypeDescription, "type" | "etag">,
): Promise<boolean> {
  const rows = await orm(db.pool)
    .delete(eventTypes)
    .where(and(eq(eventTypes.type, type), eq(eventTypes.etag, etag)))
    .returning({ type: eventTypes.type });
  return rows.length > 0;
}
