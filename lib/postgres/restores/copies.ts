import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { isPermissionDenied } from "../db/errors.ts";
import { type Tx } from "../db/tx.ts";
import { describeDatabase } from "../schema/chosen-database.ts";

// A copy of the database usually gets the original's settings. A Weir on it would then read the original's outboxes and topics,
// join its consumer group, delete its indices and call its webhooks. So none runs there until `weir restore` lets it.
// migrations/0190_copy_marks.sql and 0199_reloaded_copies.sql show how a copy is recognised.

type Target = Pick<Tx, "query">;

/** Why nothing runs on a copy, and what to do. */
export const COPY: { readonly message: string; readonly remedy: string } = {
  message: "This database is a restored copy, on which Weir does not run.",
  remedy: `If it replaces the original, stop every process that uses the original, and run \`${weirCommand("restore --take-over")}\`. See docs/operating/restore.md.`,
};

/** Like {@link COPY}, for a database that {@link mayHaveBeenRefreshed}. */
export const COPY_OR_REFRESHED: typeof COPY = {
  message:
    "This database counts as a restored copy, on which Weir does not start. Either it was loaded from a dump, or " +
    "REFRESH MATERIALIZED VIEW was run on it before the upgrade to 0.14.",
  remedy:
    'If it was only refreshed, follow "Taking over without a hold" in docs/operating/postgresql.md. ' +
    `If it was restored, and replaces the original, stop every process that uses the original, and run \`${weirCommand("restore --take-over")}\`.`,
};

/**
 * Whether the database was loaded from a dump or a dump's rows, was created from a template on which a worker had run, or was taken for a copy
 * by `weir restore`, and has not taken over since.
 */
export async function isCopy(db: Target): Promise<boolean> {
  return (await db.query<{ is_copy: boolean }>({ text: "select admin.is_copy()" })).rows[0]!.is_copy;
}

/**
 * Whether the database is a copy only by the materialized view of Weir 0.13, which a refresh changed just as loading a dump did.
 * It works before and after the migration that drops the view.
 */
export async function mayHaveBeenRefreshed(db: Target): Promise<boolean> {
  // The column mark does not exist before that migration.
  const text = `select from admin.original
    where admin.is_copy() and not is_copy and to_jsonb(original) ->> 'mark' is null`;
  return (await db.query({ text })).rows.length > 0;
}

/** @throws OperatorError if the database {@link isCopy}. */
export async function rejectCopy(db: Target): Promise<void> {
  if (await isCopy(db)) throw new OperatorError(`${COPY.message} ${COPY.remedy}`);
}

/** Makes the database count as a copy, whether or not it was loaded from a dump. */
export async function markAsCopy(db: Target): Promise<void> {
  await db.query({ text: "update admin.original set is_copy = true" });
}

/** Makes this the installation's own database. `place` comes from {@link findPlace}, and is left as it is if undefined. */
export async function becomeOriginal(db: Target, place: string | undefined): Promise<void> {
  await db.query({ text: "select admin.become_original($1)", values: [place ?? null] });
}

/** Says where the database at `url` is. The cluster's id tells apart two machines that both call their server localhost. */
export async function findPlace(db: Target, url: string): Promise<string> {
  const text = "select system_identifier::text as id from pg_control_system()";
  const { rows } = await db.query<{ id: string }>({ text }).catch((error: unknown) => {
    // A provider may withhold this function.
    if (isPermissionDenied(error)) return { rows: [{ id: "unknown" }] };
    throw error;
  });
  return `${await describeDatabase(db, url)}, cluster ${rows[0]!.id}`;
}

/** Returns where the original is, if a worker has noted that, and whether a copy would share Kafka or an outbox with it. */
export async function readOriginal(db: Target): Promise<{ place: string | null; shares: boolean }> {
  const text = `select place, place is not null or exists (select from admin.event_log where kind = 'kafka' and is_used) as shares
    from admin.original`;
  return (await db.query<{ place: string | null; shares: boolean }>({ text })).rows[0]!;
}
