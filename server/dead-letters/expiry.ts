import { type EventLog } from "#event-log/log.ts";
import { within } from "#event-log/waiting.ts";
import { type Database } from "#postgres/db/pool.ts";
import { countOldUnresolved } from "#postgres/dead-letters/counts.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type Finding, type Report } from "../status/finding.ts";

const WARNING_MS = 7 * 86_400_000;
const LOG_WAIT_MS = 1_000;

/** Returns how long the content of an unresolved dead letter is kept. */
export type ReadRetention = () => Promise<{
  /** In milliseconds. Undefined if there is no limit. */
  readonly retentionMs: number | undefined;
  /** Why the result is only the setting, and not the topic's own retention. */
  readonly whyAssumed?: keyof typeof ASSUMED | undefined;
}>;

const ASSUMED = {
  unanswered: "the event log has not reported the topic's retention",
  denied: "the dead-letter topic is missing or Weir lacks the Kafka permission DescribeConfigs on it",
};

/** While the log does not respond, the result is its last answer or else the setting, so that a listing needs only the index. */
export function createReadRetention({ admin, topics: [, topic] }: EventLog): ReadRetention {
  /** 0 if the log does not tell. */
  let knownMs: number | undefined;
  async function ask(): Promise<void> {
    // A topic that Weir does not manage can have a shorter retention than the setting.
    knownMs = await admin.longestRetention({ name: topic.name, retentionMs: 0 });
  }
  return async () => {
    if (topic.keepsUnresolved) return { retentionMs: undefined };
    await within(LOG_WAIT_MS, "Describing the topic", ask()).catch(() => {});
    if (knownMs) return { retentionMs: knownMs === Infinity ? undefined : knownMs };
    return { retentionMs: topic.retentionMs, whyAssumed: knownMs === 0 ? "denied" : "unanswered" };
  };
}

/** Warns of unresolved dead letters from a week before their content is deleted, until they are resolved. */
export async function checkDeadLetterExpiry(
  database: Database,
  group: string,
  readRetention: ReadRetention,
  signal: AbortSignal,
): Promise<Finding[] | Report> {
  const { retentionMs, whyAssumed } = await readRetention();
  const findings = retentionMs === undefined ? [] : await findExpiring(database, group, retentionMs, signal);
  if (whyAssumed === undefined) return findings;
  const detail = `${ASSUMED[whyAssumed]}, so the configured retention is assumed`;
  // Without the permission, nothing better will come, and an alert must still be able to end.
  const isComplete = whyAssumed === "denied";
  return { findings, summaries: [{ part: "dead-letter expiry", detail, skipped: true }], isComplete };
}

async function findExpiring(
  database: Database,
  group: string,
  retentionMs: number,
  signal: AbortSignal,
): Promise<Finding[]> {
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
