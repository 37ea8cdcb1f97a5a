import { type EventLog } from "#event-log/log.ts";
import { within } from "#event-log/waiting.ts";
import { type Database } from "#postgres/db/pool.ts";
import { countOldUnresolved } from "#postgres/dead-letters/counts.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type Finding } from "../status/finding.ts";

const WARNING_MS = 7 * 86_400_000;
const LOG_WAIT_MS = 1_000;

/** Returns how long the content of an unresolved dead letter is kept, in milliseconds. Undefined if there is no limit. */
export type ReadRetention = () => Promise<number | undefined>;

/** While the log does not respond, the result is its last answer or else the setting, so that a listing needs only the index. */
export function createReadRetention({ admin, topics: [, topic] }: EventLog): ReadRetention {
  let knownMs = topic.retentionMs;
  async function ask(): Promise<void> {
    // A topic that Weir does not manage can have a shorter retention than the setting.
    knownMs = (await admin.longestRetention({ name: topic.name, retentionMs: 0 })) || topic.retentionMs;
  }
  return async () => {
    if (topic.keepsUnresolved) return undefined;
    await within(LOG_WAIT_MS, "Describing the topic", ask()).catch(() => {});
    return knownMs === Infinity ? undefined : knownMs;
  };
}

/** Warns of unresolved dead letters from a week before their content is deleted, until they are resolved. */
export async function checkDeadLetterExpiry(
  database: Database,
  group: string,
  readRetention: ReadRetention,
  signal: AbortSignal,
): Promise<Finding[]> {
  const retentionMs = await readRetention();
  if (retentionMs === undefined) return [];
  const before = new Date(Math.max(0, Date.now() + WARNING_MS - retentionMs));
  const found = await countOldUnresolved(database, group, before, signal);
  if (found === undefined) return [];
  const deadline = new Date(found.oldest + retentionMs);
  const hasExpired = deadline.getTime() < Date.now();
  const subject =
    found.count === 1 ? "An unresolved dead letter" : `The oldest of ${found.count} expiring dead letters`;
  return [
    {
      code: "DEAD_LETTERS_EXPIRING",
      severity: "warning",
      resource: "",
      level: Number(hasExpired),
      title: "Dead letters are expiring",
      detail:
        `${subject} ${hasExpired ? "expired" : "expires"} at ${deadline.toISOString()}. ` +
        "The event log deletes the content of an expired dead letter, which then cannot be replayed. " +
        `See ${weirCommand("dead-letters list")} and replay or resolve them, or raise WEIR_TOPIC_DEAD_LETTERS_RETENTION.`,
    },
  ];
}
