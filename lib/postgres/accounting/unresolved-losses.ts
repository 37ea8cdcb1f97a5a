import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { HAS_UNACKNOWLEDGED_RESTORE } from "../restores/unacknowledged.ts";
import { UNACKNOWLEDGED_RECORDS } from "./unacknowledged-skips.ts";

/** Where an installation's events come from. */
export interface EventSources {
  /** The events topic. */
  readonly topic: string;
  /** The ids of the configured outboxes. The loss of any other outbox is not reported, and nobody could resend it. */
  readonly outboxes: readonly string[];
}

const HAS_LOSS = `
select ${UNACKNOWLEDGED_RECORDS} > 0
  or exists (select from consumer.loss_period where topic = $1 and acknowledged_at is null)
  or exists (select from admin.outbox_check where lost_at is not null and outbox = any($2::text[]))
  or ${HAS_UNACKNOWLEDGED_RESTORE} as "hasLoss"`;

/** Whether accepted events may never have been stored, or went missing in a restore, and nobody has dealt with that. */
export async function hasUnresolvedLoss(
  db: Database,
  { topic, outboxes }: EventSources,
  signal: AbortSignal,
): Promise<boolean> {
  const values = [topic, encodeArray("text", outboxes)];
  const [row] = await read<{ hasLoss: boolean }>(db, { name: "losses.any", text: HAS_LOSS, values }, signal);
  return row!.hasLoss;
}
