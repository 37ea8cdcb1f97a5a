import { ownEventsTopics } from "#core/postgres-topics.ts";

import { and, eq, inArray, isNull, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { deadLetters, foreignRecords } from "../schema/tables/dead-letters.ts";
import { IS_UNRESOLVED } from "./resolution.ts";
import { readIndexVersion } from "./version.ts";

/** About what a dead letter takes besides its record's value: its row, its headers and its index entries. */
const OVERHEAD_BYTES = 2_048;

const count = sql`count(*)`.mapWith(BigInt);

/** The number of dead letters. */
export interface DeadLetterCounts {
  /** Per original partition. Partitions without dead letters are omitted. */
  readonly partitions: readonly {
    readonly partition: number;
    readonly deadLetters: bigint;
    readonly replayed: bigint;
    readonly unresolved: bigint;
    /** Roughly how much space the unresolved ones take in PostgreSQL, with their copies. */
    readonly unresolvedBytes: bigint;
  }[];
  /** The number of foreign records in the dead-letter topic. */
  readonly foreign: bigint;
}

type PartitionCounts = DeadLetterCounts["partitions"];

/** Each pool's latest count, because the status and a gauge ask for it several times a minute. */
const latestCounts = new WeakMap<Database, { readonly key: string; readonly partitions: PartitionCounts }>();

/**
 * Counts a group's dead letters from one topic. If it is the events topic, those from before `weir log move` count too.
 * Repeating a count reads no dead letter unless the index has changed.
 *
 * @throws QueryTimeoutError if a query exceeds the pool's statement timeout.
 */
export async function countDeadLetters(
  db: Database,
  of: { readonly group: string; readonly topic: string; readonly letterTopic: string },
  { isEventsTopic = true } = {},
): Promise<DeadLetterCounts> {
  const topics = isEventsTopic ? ownEventsTopics(of.topic) : [of.topic];
  const [partitions, [foreign]] = await Promise.all([
    countUnlessUnchanged(db, of.group, topics),
    ormRead(db).select({ count }).from(foreignRecords).where(eq(foreignRecords.topic, of.letterTopic)),
  ]);
  return { partitions, foreign: foreign!.count };
}

async function countUnlessUnchanged(
  db: Database,
  group: string,
  topics: readonly string[],
): Promise<PartitionCounts> {
  const version = await readIndexVersion(db);
  const key = JSON.stringify([version, group, topics]);
  const latest = latestCounts.get(db);
  if (latest?.key === key) return latest.partitions;
  const partitions = await countByPartition(db, group, topics);
  if (version !== undefined) latestCounts.set(db, { key, partitions });
  return partitions;
}

async function countByPartition(
  db: Database,
  group: string,
  topics: readonly string[],
): Promise<PartitionCounts> {
  const { topic, partition, replayedAt } = deadLetters;
  const replayed = sql`count(${replayedAt})`.mapWith(BigInt);
  const unresolved = sql`count(*) filter (where ${sql.raw(IS_UNRESOLVED)})`.mapWith(BigInt);
  const size = `sum(coalesce(value_size, 0) + ${OVERHEAD_BYTES}) filter (where ${IS_UNRESOLVED})`;
  const unresolvedBytes = sql`coalesce(${sql.raw(size)}, 0)`.mapWith(BigInt);
  return ormRead(db)
    .select({ partition, deadLetters: count, replayed, unresolved, unresolvedBytes })
    .from(deadLetters)
    .where(and(eq(deadLetters.group, group), inArray(topic, topics), isNull(deadLetters.erasedAt)))
    .groupBy(partition)
    .orderBy(partition);
}
