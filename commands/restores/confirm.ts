import { type Database } from "#postgres/db/pool.ts";
import { findRunningProcesses, listProcesses } from "#postgres/db/version-gate.ts";
import { findPlace, isCopy, readOriginal } from "#postgres/restores/copies.ts";
import { findHold } from "#postgres/restores/hold.ts";
import { describeDatabase } from "#postgres/schema/chosen-database.ts";
import { requireYes } from "#runtime/ask.ts";

/** How `weir restore` was called. */
export interface RestoreRequest {
  /** The database's URL. */
  readonly url: string;
  readonly yes: boolean;
  readonly takeOver: boolean;
}

/** Whether a restored database replaces the original or is only a copy, and the place to note for it. */
interface Decision {
  readonly isOriginal: boolean;
  readonly place?: string | undefined;
  /** It counts as the original only because a copy would share nothing with the original. */
  readonly mayBeRehearsal?: boolean;
}

/**
 * Decides what the database is, and changes nothing. Where a rehearsal could harm the original and looks the same as a real
 * restore, it is a copy.
 *
 * @throws OperatorError if a server or worker is using a database that is not on hold, unless the operator says yes.
 */
export async function confirmRestore(
  db: Database,
  { url, yes, takeOver }: RestoreRequest,
  hasOutboxes: boolean,
): Promise<Decision> {
  const processes = await findRunningProcesses(db.pool);
  if (processes.length > 0 && (await findHold(db.pool)) === undefined) {
    process.stderr.write(
      `The database ${await describeDatabase(db.pool, url)} is in use by ${listProcesses(processes)}.\n` +
        "This command is for a database that was restored from a backup. It stops webhooks, pulls and tenants' access until the hold ends, and can expire tail cursors.\n",
    );
    if (!yes) await requireYes("Put it on hold?");
  }
  const original = await readOriginal(db.pool);
  if (!original.shares && !hasOutboxes)
    return { isOriginal: true, mayBeRehearsal: !takeOver && processes.length === 0 };
  const place = await findPlace(db.pool, url);
  // A process that is about to refuse a copy is connected too.
  const isServing = processes.length > 0 && !(await isCopy(db.pool));
  return { isOriginal: takeOver || isServing || place === original.place, place };
}
