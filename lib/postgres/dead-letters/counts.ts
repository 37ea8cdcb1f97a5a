import { ownEventsTopics } from "#core/postgres-topics.ts";

import { and, eq, inArray, isNull, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { deadLetters, foreignRecords } from "../schema/tables/dead-letters.ts";
import { IS_UNRESOLVED } from "./resolution.ts";

/** The number of dead letters. */
export interface DeadLetterCounts {
  /** Per original partition. Partitions without dead letters are omitted. */
  readonly partitions: readonly {
    readonly partition: number;
    readonly deadLetters: bigint;
    readonly replayed: bigint;
    readonly unresolved: bigint;
  }[];
  /** The number of foreign records in the dead-letter topic. */
  readonly foreign: bigint;
}

/**
 * Counts a group's dead letters from one topic. If it is the events topic, those from before `weir log move` count too.
 *
 * @throws QueryTimeoutError if a query exceeds the pool's statement timeout.
 */
export async function countDeadLetters(
  db: Database,
  of: { readonly group: string; readonly topic: string; readonly letterTopic: string },
  { isEventsTopic = true } = {},
): Promise<DeadLetterCounts> {
  const { group, topic, partition, replayedAt } = deadLetters;
  const topics = isEventsTopic ? ownEventsTopics(of.topic) : [of.topic];
  const count = sql`count(*)`.mapWith(BigInt);
  const replayed = sql`count(${replayedAt})`.mapWith(BigInt);
  const unresolved = sql`count(*) filter (where ${sql.raw(IS_UNRESOLVED)})`.mapWith(BigInt);
  const [partitions, [foreign]] = await Promise.all([
    ormRead(db)
      .select({ partition, deadLetters: count, replayed, unresolved })
      .from(deadLetters)
      .where(and(eq(group, of.group), inArray(topic, topics), isNull(deadLetters.erasedAt)))
      .groupBy(partition)
      .orderBy(partition),
    ormRead(db).select({ count }).from(foreignRecords).where(eq(foreignRecords.topic, of.letterTopic)),
  ]);
  return { partitions, foreign: foreign!.count };
}

// The condition on `time` changes nothing, but lets the index serve.
const OLD_UNRESOLVED = `
select count(*)::int as count, floor(extract(epoch from min(coalesce(rewritten_at, time))) * 1000)::float8 as oldest
from consumer.dead_letter where group_id = $1 and time < $2 and coalesce(rewritten_at, time) < $2 and ${IS_UNRESOLVED}
having count(*) > 0`;

/** Some dead letters, and when the first was written to the log, in milliseconds since 1970. */
interface OldDeadLetters {
  readonly count: number;
  readonly oldest: number;
}

/** Counts a group's unresolved dead letters that were last written to the log before a time. Undefined if there are none. */
export async function countOldUnresolved(
  db: Database,
  group: string,
  before: Date,
  signal: AbortSignal,
): Promise<OldDeadLetters | undefined> {
  return (await read<OldDeadLetters>(db, { text: OLD_UNRESOLVED, values: [group, before] }, signal))[0];
}
