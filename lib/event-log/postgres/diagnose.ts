import { isOutOfSlots, isUndefinedObject, NO_SLOTS } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { errorText } from "../errors.ts";
import { deliveryTopicLayouts, type Topic, topicsOf } from "../topics.ts";
import { readRanges } from "./read.ts";
import { readLongestRetention } from "./retention.ts";
import { findMismatch } from "./topics.ts";

type Settings = Pick<Config, "kafka" | "topics" | "database" | "deliveryTopics" | "delivery">;

// Whether a partition's oldest batch expired more than an hour ago. Workers delete expired batches every minute, and the
// hour keeps a restart of the workers from being reported.
const OVERDUE = `
select exists (
  select from event_log.partition as p, lateral (
    select appended_at from event_log.batch where partition_id = p.id and end_offset > p.start_offset order by end_offset limit 1
  ) as oldest
  where p.topic = $1 and appended_at < now() - $2::int8 * interval '1 ms' - interval '1 hour'
) as "isOverdue"`;

/** Checks the log in PostgreSQL for `weir doctor`. Other checks cover the database itself, and its durability. */
export async function diagnosePostgresLog(settings: Settings): Promise<readonly Finding[]> {
  await using db = openDoctorPool(settings.database);
  const findings = checkDeliveryTopics(settings);
  try {
    for (const topic of topicsOf(settings)) findings.push(await checkTopic(db, topic));
  } catch (error) {
    const [status, message, remedy] = isUndefinedObject(error)
      ? (["note", "The database has no event log yet.", `Run \`${weirCommand("migrate")}\`.`] as const)
      : ([
          "problem",
          // If PostgreSQL only refuses new connections, a running server may still accept events on those that it has. So
          // that message does not claim that ingest is down.
          isOutOfSlots(error)
            ? `Cannot check the event log, because PostgreSQL ${NO_SLOTS}.`
            : `Cannot read the event log, so no event can be accepted: ${errorText(error)}.`,
          "Fix the problems with PostgreSQL first.",
        ] as const);
    findings.push({ check: "Event log topics", status, message, remedy });
  }
  return findings;
}

function checkDeliveryTopics(settings: Settings): Finding[] {
  try {
    deliveryTopicLayouts(settings);
    return [];
  } catch (error) {
    if (!(error instanceof OperatorError)) throw error;
    const remedy = "Workers with the role deliver do not start until then.";
    return [{ check: "Delivery topics", status: "problem", message: error.message, remedy }];
  }
}

async function checkTopic(db: Database, topic: Topic): Promise<Finding> {
  const check = `Topic ${topic.name}`;
  const ranges = await readRanges(db, topic.name);
  if (ranges.size === 0) {
    const remedy = `\`${weirCommand("migrate")}\` or a starting server creates it.`;
    return { check, status: "note", message: "It does not exist yet.", remedy };
  }
  const mismatch = findMismatch(topic, ranges.size);
  if (mismatch !== undefined) return { check, status: "problem", ...mismatch };
  const records = [...ranges.values()].reduce((sum, { start, end }) => sum + end - start, 0n);
  const message = `It has ${ranges.size} partitions and ${records} records.`;
  const retentionMs = await readLongestRetention(db, topic);
  const { rows } = await db.pool.query<{ isOverdue: boolean }>(OVERDUE, [topic.name, retentionMs]);
  if (!rows[0]!.isOverdue) return { check, status: "ok", message };
  return {
    check,
    status: "note",
    message: `${message} Some records are older than the topic's retention, so the log keeps growing, and may still have erased events.`,
    remedy: `Records stay until they are stored. Check with \`${weirCommand("status")}\` that workers run the roles persist and maintain.`,
  };
}
