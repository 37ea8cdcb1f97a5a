import { and, desc, eq, lt, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { auditEntries } from "../schema/tables/audit.ts";

/** One call of an admin method that writes. */
export interface AuditEntry {
  readonly id: bigint;
  /** When the call started, in microseconds since 1970. */
  readonly time: bigint;
  /** The subject of the caller's token. */
  readonly principal: string;
  /** The method's full name. */
  readonly method: string;
  /** The name of the affected resource, or "" if there is not exactly one. */
  readonly resource: string;
  readonly dryRun: boolean;
  /** "OK", a reason code, or "STARTED" if the call is still running or was interrupted. */
  readonly result: string;
  readonly detail: Readonly<Record<string, unknown>>;
}

/** The fields that are known when a call starts. */
export type StartedEntry = Pick<AuditEntry, "principal" | "method" | "resource" | "dryRun" | "detail">;

/** Records the start of a call, or with a `result` all of it. Returns the entry's id once it is durable. */
export async function startEntry(db: Database, entry: StartedEntry, result = "STARTED"): Promise<bigint> {
  const [row] = await orm(db.pool)
    .insert(auditEntries)
    .values({
      principal: entry.principal,
      method: entry.method,
      resource: sanitize(entry.resource),
      dryRun: entry.dryRun,
      result,
      detail: toJsonb(entry.detail),
    })
    .returning({ id: auditEntries.id });
  return row!.id;
}

/** How many entries are kept of each tenant's calls that changed nothing. */
const MAX_UNCHANGED = 1_000;

// Each new entry removes more than one old one, so that those that concurrent calls skip do not add up.
const REMOVE_UNCHANGED = `delete from admin.audit_entry where id = any(array(
  select id from admin.audit_entry where unchanged_tenant = $1 and id <= (
    select id from admin.audit_entry where unchanged_tenant = $1 order by id desc offset ${MAX_UNCHANGED} limit 1)
  order by id desc limit 20 for update skip locked))`;

/**
 * Records the result of a call and merges `detail` into the entry's detail.
 *
 * @param unchangedTenant the tenant that made the call, if it changed nothing. Only its latest such entries are kept.
 */
export async function endEntry(
  db: Database,
  id: bigint,
  result: string,
  detail: AuditEntry["detail"],
  unchangedTenant?: string,
): Promise<void> {
  await orm(db.pool)
    .update(auditEntries)
    .set({
      result,
      unchangedTenant: unchangedTenant ?? null,
      detail: sql`${auditEntries.detail} || ${toJsonb(detail)}`,
    })
    .where(eq(auditEntries.id, id));
  if (unchangedTenant !== undefined) await db.pool.query(REMOVE_UNCHANGED, [unchangedTenant]);
}

/**
 * Lists up to `limit` entries, newest first. If `before` is given, only entries with a lower id are listed. If `principal`
 * is given, only those whose principal contains it, ignoring case.
 *
 * @throws QueryTimeoutError if the query exceeds the pool's statement timeout.
 */
export async function listEntries(
  db: Database,
  {
    before,
    limit,
    principal,
  }: { readonly before: bigint | undefined; readonly limit: number; readonly principal?: string },
): Promise<readonly AuditEntry[]> {
  return ormRead(db)
    .select()
    .from(auditEntries)
    .where(
      and(
        before === undefined ? undefined : lt(auditEntries.id, before),
        // The column's own collation has no case beyond ASCII.
        principal
          ? sql`strpos(lower(${auditEntries.principal} collate "default"), lower(${sanitize(principal)})) > 0`
          : undefined,
      ),
    )
    .orderBy(desc(auditEntries.id))
    .limit(limit);
}

const DELETE_BATCH_SIZE = 10_000;

/** Deletes the entries from before the cutoff, and returns how many. */
export async function deleteEntries(db: Database, cutoff: Date, signal: AbortSignal): Promise<number> {
  // Ids grow with time, so each batch needs to read only the lowest ones.
  const text = `delete from admin.audit_entry
    where time < $1 and id = any(array(select id from admin.audit_entry order by id limit ${DELETE_BATCH_SIZE}))`;
  for (let deleted = 0; ;) {
    const count = (await db.pool.query(text, [cutoff])).rowCount ?? 0;
    deleted += count;
    if (count === 0 || signal.aborted) return deleted;
  }
}

/** Replaces NUL and lone surrogates, which callers can send but PostgreSQL cannot store. */
function sanitize(text: string): string {
  return text.toWellFormed().replaceAll("\0", "\ufffd");
}

function toJsonb(detail: AuditEntry["detail"]) {
  const json = JSON.stringify(detail, (_, value: unknown) =>
    typeof value === "string" ? sanitize(value) : value,
  );
  return sql`${json}::jsonb`;
}
