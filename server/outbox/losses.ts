import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type Admin } from "#event-log/log.ts";
import { decodeRecord } from "#event-log/record.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import { type OutboxEntry, samplePublished } from "#postgres/outbox/entries.ts";
import { readPublishedSpan } from "#postgres/outbox/resend.ts";
import { finishCheck, startCheck } from "#postgres/restores/losses.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";

import { isOfEntry } from "../journey/published-entries.ts";
import { formatTime } from "../restores/describe.ts";

// A restore or a failover cuts off the end of a log in PostgreSQL, and nothing is published while it lasts. So the last
// entry before that pause is among the lost ones, and it is enough to look for the last entry of each second.
// The progress is kept in the log's database, so that it goes back with the log, and the lost period is checked again.

const MAX_SAMPLES = 300;
const BUDGET_MS = 1_000;
/** Newer entries are checked again, because another relay may yet commit an earlier one. */
const SETTLED_MICROS = 5_000_000n;
/** A resend starts this long before the first lost sample, to cover the entries between the samples. */
const MARGIN_MICROS = 60_000_000n;

/**
 * Compares the next published entries of an outbox with the event log in PostgreSQL, and saves the first loss.
 *
 * @throws OutboxError if the outbox's database fails.
 */
export async function lookForLoss(db: Database, admin: Admin, outbox: OutboxDatabase): Promise<void> {
  const started = await startCheck(db, outbox.id);
  if (started.lostAt !== null) return;
  let { checkedUntil } = started;
  const { now } = await readPublishedSpan(outbox);
  const samples = await samplePublished(outbox, checkedUntil, MAX_SAMPLES);
  const deadline = performance.now() + BUDGET_MS;
  for (const entry of samples) {
    const time = entry.stateTime!;
    if (await isLost(admin, entry))
      return finishCheck(db, started, { checkedUntil: time - MARGIN_MICROS, lostAt: time });
    if (time < now - SETTLED_MICROS) checkedUntil = time;
    if (performance.now() > deadline) break;
  }
  if (checkedUntil > started.checkedUntil) await finishCheck(db, started, { checkedUntil, lostAt: null });
}

/** Asks only the log, which keeps a record whether it is unread, stored, a duplicate, a dead letter or erased. */
async function isLost(admin: Admin, entry: OutboxEntry): Promise<boolean> {
  const position = entry.position!;
  if (position.topic !== POSTGRES_TOPICS.events) return false;
  const record = await admin.readAt(position, position.offset);
  if (record === undefined)
    return position.offset >= (await admin.logRanges(position.topic)).get(position.partition)!.start;
  const event = decodeRecord(record);
  return event.ok && !isOfEntry({ event }, entry);
}

/** Says that events of an outbox were lost, and how to get them back. */
export function describeLoss(id: string, since: bigint): Required<Omit<Finding, "check" | "status">> {
  return {
    title: `Weir has lost events that outbox ${id} published`,
    message: "That happens in a restore, or in a failover to a replica that was behind.",
    remedy:
      "If the outbox's database is a copy, such as of production for staging, another Weir has these events and nothing is lost. " +
      "In that case, first run `delete from weir.published` in the copy, and add --yes to the resend, which then only clears this problem.",
    actions: [
      {
        purpose: "To send the events again",
        command: weirCommand(`outbox resend ${id} --since ${formatTime(since)}`),
      },
    ],
  };
}
