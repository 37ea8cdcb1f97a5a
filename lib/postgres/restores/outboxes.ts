import { and, eq, gte, isNull, sql } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { restores } from "../schema/tables/restores.ts";
import { type Hold } from "./hold.ts";

// An entry is marked as published after its append has committed, so a lost one was published after every append that the
// backup has. The margin is for the difference between the clocks of the two databases. Retention empties an idle log.
const BEFORE_BACKUP = sql`date_trunc('second', coalesce(
  coalesce(
    (select max(last.appended_at) from event_log.partition as p, lateral (
      select appended_at from event_log.batch where partition_id = p.id order by end_offset desc limit 1) as last),
    (select max(updated_at) from consumer.checkpoint)
  ) - interval '15 minutes', 'epoch'))`;

/**
 * Notes that these outboxes have to resend, unless the hold knows them, and returns the changed hold. The first call decides
 * since when, because new events hide where the backup ended.
 */
export async function noteOutboxes(tx: Tx, { id }: Hold, outboxes: readonly string[]): Promise<Hold> {
  const added = JSON.stringify(Object.fromEntries(outboxes.map((outbox) => [outbox, false])));
  const [hold] = await orm(tx)
    .update(restores)
    .set({
      resendSince: sql`coalesce(${restores.resendSince}, ${BEFORE_BACKUP})`,
      // A backup that was taken during an earlier hold has that hold's acknowledgement.
      acknowledgedAt: null,
      outboxes: sql`${added}::jsonb || ${restores.outboxes}`,
    })
    .where(eq(restores.id, id))
    .returning();
  return hold!;
}

/** Notes that an outbox has resent its entries since a time, if there is a hold for which that is early enough. */
export async function noteResent(db: Database, outbox: string, since: bigint): Promise<void> {
  await orm(db.pool)
    .update(restores)
    .set({ outboxes: sql`${restores.outboxes} || jsonb_build_object(${outbox}::text, true)` })
    .where(and(isNull(restores.releasedAt), gte(restores.resendSince, since)));
}
