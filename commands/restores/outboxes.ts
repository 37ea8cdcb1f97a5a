import { formatOutboxName } from "#core/outbox/name.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { type Database } from "#postgres/db/pool.ts";
import { itemsOf, keysOf } from "#postgres/erasures/list.ts";
import { type OutboxDatabase, OutboxError } from "#postgres/outbox/database.ts";
import { deletePublishedEntries } from "#postgres/outbox/retention.ts";
import { readOutboxStatus } from "#postgres/outbox/status.ts";
import { findHashedKeys } from "#postgres/persist/idempotency-keys.ts";
import { type Hold } from "#postgres/restores/hold.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";
import { weirCommand } from "#runtime/installation.ts";

import { expiryCutoff, resendEntries } from "../../server/outbox/resend.ts";
import { formatTime } from "../../server/restores/describe.ts";

/** The outboxes of a restored Weir, and the settings that decide what they can resend. */
export interface RestoreOutboxes {
  readonly databases: readonly OutboxDatabase[];
  readonly outboxRetentionMs: number;
  /** This process's settings, which count only as far as they are confirmed. */
  readonly eventRetention: RetentionRule;
}

const ERASED_BATCH = 5_000;

/** Has every outbox resend what the backup may lack, and returns the report. One that fails does not stop the others. */
export async function resendAfterRestore(
  db: Database,
  hold: Hold,
  outboxes: RestoreOutboxes | undefined,
): Promise<string> {
  if (outboxes === undefined || outboxes.databases.length === 0)
    return "WEIR_OUTBOXES is not set, so no outbox resends its events. If you have outboxes, set it and run this again.";
  const lines = [
    `Outboxes resend what they have published since ${formatTime(hold.resendSince!)}. If the backup is older, because Weir ` +
      `has run on this database already, also run \`${weirCommand("outbox resend OUTBOX --since TIME")}\`.`,
  ];
  for (const outbox of outboxes.databases) {
    const outcome = await resendOne(db, hold, outbox, outboxes).catch((error: unknown) => {
      if (!(error instanceof OutboxError)) throw error;
      return `WARNING: It is unavailable: ${error.message}. Fix that and run this again, before any worker starts.`;
    });
    lines.push(`  ${formatOutboxName(outbox.id)}: ${outcome}`);
  }
  return lines.join("\n");
}

async function resendOne(
  db: Database,
  hold: Hold,
  outbox: OutboxDatabase,
  { outboxRetentionMs, eventRetention }: RestoreOutboxes,
): Promise<string> {
  // A running relay may belong to the Weir that was backed up, which would get the entries instead of this one.
  if ((await readOutboxStatus(outbox)).relays.length > 0)
    return hold.outboxes[outbox.id] === true
      ? "Its entries were resent before, and it is being relayed."
      : "WARNING: It was left alone, because a worker has relayed it in the last minute. Stop every worker, wait a minute, and run this again.";
  const deleted = await applyErasedList(db, hold, outbox);
  const { resent, erased, expired, deadLettered, warnings } = await resendEntries({
    db,
    outbox,
    since: hold.resendSince!,
    outboxRetentionMs,
    expiredBefore: expiryCutoff((await readRuleInForce(db, eventRetention)).age),
    isRelayed: false,
    dryRun: false,
  });
  const letters = deadLettered === 0 ? "" : `, ${deadLettered} dead-lettered`;
  const counts = `${resent} pending again. Left out: ${deleted + erased} erased, ${expired} older than the retention${letters}.`;
  return [counts, ...warnings].join("\n    WARNING: ");
}

/** The queued erasure would come too late for this, because it does not delete pending entries. */
async function applyErasedList(db: Database, { erasure }: Hold, outbox: OutboxDatabase): Promise<number> {
  if (erasure === null) return 0;
  for (let after = 0n, deleted = 0; ;) {
    const items = await itemsOf(db, erasure, after, ERASED_BATCH);
    if (items.length === 0) return deleted;
    const keys = keysOf(items);
    deleted += await deletePublishedEntries(outbox, keys, await findHashedKeys(db.pool, keys));
    after = items.at(-1)!.id;
  }
}

/** Whether an outbox has yet to resend what the backup may lack. */
export function hasOutstandingOutbox({ outboxes }: Hold): boolean {
  return Object.values(outboxes).includes(false);
}

/** Returns a warning if a worker that started now could publish newer events of an outbox before its lost ones. */
export function warnBeforeStarting(hold: Hold): string[] {
  if (!hasOutstandingOutbox(hold)) return [];
  return [
    "WARNING: Start no worker yet, because not every outbox has resent its events. Follow the warning above, and run this again.",
  ];
}

/** Returns a warning for each outbox that has not resent everything that the backup may lack. */
export function warnOfOutboxes({ outboxes, resendSince }: Hold): string[] {
  return Object.keys(outboxes)
    .filter((id) => !outboxes[id])
    .map(
      (id) =>
        `WARNING: ${formatOutboxName(id)} has not resent the events that the backup lacks. Run ` +
        `\`${weirCommand(`outbox resend ${id} --since ${formatTime(resendSince!)}`)}\`.`,
    );
}
