import { eq } from "#postgres/db/drizzle.ts";
import { orm } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { logTopics } from "#postgres/schema/tables/event-log.ts";
import { type Logger } from "#runtime/log.ts";

import { TopicMismatchError } from "../errors.ts";
import { type Topic, type TopicLayout } from "../topics.ts";
import { type Connections, request } from "./connections.ts";
import { readRanges } from "./read.ts";

const CREATE = `
with created as (
  insert into event_log.topic (name, retention_ms) values ($1, $2) on conflict do nothing returning name
)
insert into event_log.partition (topic, partition) select name, generate_series(0, $3::int4 - 1) from created`;

/** Creates a topic with all its partitions, unless it exists. */
export function createTopic(
  connections: Connections,
  { name, partitions, retentionMs }: TopicLayout,
): Promise<{ readonly isNew: boolean; readonly partitions: number }> {
  const db = connections.requests;
  return request(connections, `Creating topic ${name}`, async () => {
    const { rowCount } = await db.pool.query(CREATE, [name, retentionMs, partitions]);
    return { isNew: rowCount !== 0, partitions: (await readRanges(db, name)).size };
  });
}

/** How long a topic keeps its records, in milliseconds. Undefined if it does not exist. */
export async function readRetention(db: Database, name: string): Promise<number | undefined> {
  const [row] = await orm(db.pool).select().from(logTopics).where(eq(logTopics.name, name));
  return row?.retentionMs;
}

/** Says why a topic with this many partitions cannot be used, and what to do. Undefined if it can. */
export function findMismatch(
  topic: Topic,
  partitions: number,
): { message: string; remedy: string } | undefined {
  if (partitions === topic.partitions) return undefined;
  const setting = `WEIR_TOPIC_${topic.holds === "events" ? "EVENTS" : "DEAD_LETTERS"}_PARTITIONS`;
  return {
    message: `Topic ${topic.name} has ${partitions} partitions, but ${setting} is ${topic.partitions}.`,
    remedy: `Set it to ${partitions}: in PostgreSQL, a topic keeps the count that it was created with.`,
  };
}

/**
 * Creates a topic or corrects its retention. That is shortened only if the operator has set it.
 *
 * @throws TopicMismatchError if it has another partition count.
 */
export async function ensureTopic(
  connections: Connections,
  topic: Topic,
  log: Logger,
  isVerbose: boolean,
): Promise<void> {
  const { name, retentionMs } = topic;
  const { isNew, partitions } = await createTopic(connections, topic);
  const mismatch = findMismatch(topic, partitions);
  if (mismatch !== undefined) throw new TopicMismatchError(`${mismatch.message} ${mismatch.remedy}`);
  if (isNew || isVerbose) log.info(isNew ? "Topic created" : "Topic exists", { topic: name, partitions });
  await request(connections, `Changing topic ${name}`, async () => {
    const db = connections.requests;
    const actual = (await readRetention(db, name)) ?? retentionMs;
    if (actual === retentionMs || (actual > retentionMs && !topic.isRetentionExplicit)) return;
    await orm(db.pool).update(logTopics).set({ retentionMs }).where(eq(logTopics.name, name));
    log.warn("Topic setting corrected", {
      topic: name,
      setting: "retention_ms",
      from: actual,
      to: retentionMs,
    });
  });
}
