import { occurredAt } from "#core/event-time.ts";
import { type LogPosition } from "#core/event.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { type OutboxEntry } from "#postgres/outbox/entries.ts";
import { weirCommand } from "#runtime/installation.ts";

import { describePosition } from "./facts.ts";
import { type LogLookup, type LogRecord } from "./log-lookup.ts";

/** What the event log says about published outbox entries. */
export interface PublishedRecords {
  /** The positions that hold their entry's event. */
  readonly confirmed: readonly LogPosition[];
  /** A message about each other entry. */
  readonly explanations: readonly string[];
}

/**
 * Looks for the records of published entries. An entry does not prove that its record exists, because a restore or a failover
 * can cut the log short, and then other events get those offsets.
 */
export async function findPublishedRecords(
  lookup: LogLookup,
  entries: readonly OutboxEntry[],
): Promise<PublishedRecords> {
  const confirmed: LogPosition[] = [];
  const explanations: string[] = [];
  for (const entry of entries) {
    const position = entry.position!;
    const { record, failure } = await lookup.recordAt(position);
    if (failure !== undefined)
      explanations.push(
        `Could not check whether the event log has the record at ${describePosition(position)}: ${failure}.`,
      );
    else if (record !== undefined && isOfEntry(record, entry)) confirmed.push(position);
    else {
      const start = (await lookup.ranges())?.get(position.partition)?.start ?? 0n;
      explanations.push(explainMissing(entry, position.offset < start));
    }
  }
  return { confirmed, explanations };
}

/** Whether a record holds the event of an entry. */
export function isOfEntry(
  { event }: Pick<LogRecord, "event">,
  { source, id, eventTime }: OutboxEntry,
): boolean {
  if (!event.ok) return false;
  const logged = event.value;
  return logged.event.source === source && logged.event.id === id && occurredAt(logged) === eventTime;
}

function explainMissing({ outbox, stateTime }: OutboxEntry, isBeforeLogStart: boolean): string {
  const since = new Date(Number(stateTime! / 1_000n)).toISOString();
  const cause = isBeforeLogStart
    ? "It has expired, was skipped, or was lost in a restore or a failover."
    : "It was lost, as happens in a restore or in a failover to a replica that was behind.";
  return (
    `${formatOutboxName(outbox)} published this event, but it is neither stored nor in the event log. ${cause} ` +
    `If \`${weirCommand("status")}\` reports the loss, use the resend command in that report, which also covers earlier lost events and so keeps their order. ` +
    `Otherwise run \`${weirCommand(`outbox resend ${outbox} --since ${since}`)}\`, or give an earlier time if more is missing.`
  );
}
