import { firstTimestamp } from "#kafka/admin/first-timestamp.ts";
import { type Admin, type GroupMember as JoinedMember, KafkaError, type LogRange } from "#kafka/ports.ts";
import { type Checkpoint, listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import {
  type GroupControl,
  type GroupMember,
  listMembers,
  readControl,
} from "#postgres/consumers/control.ts";
import { type Database } from "#postgres/db/pool.ts";
import { lastRestart, type Restart } from "#postgres/consumers/restarts.ts";
import { abortable } from "../http/deadlines.ts";

/** Where the facts of consumer groups are. */
export interface SnapshotSources {
  readonly database: Database;
  readonly admin: Pick<Admin, "logRanges" | "committedOffsets" | "groupMembers" | "readFrom">;
  /** The consumer group that stores events, and the topic that it consumes. */
  readonly group: string;
  readonly topic: string;
  /** The client id by which the brokers know Weir's processes. */
  readonly clientId: string;
}

/** What PostgreSQL knows of a group. */
export interface GroupRecord {
  readonly control: GroupControl;
  /** The workers. */
  readonly members: readonly GroupMember[];
  readonly restart: Restart | undefined;
}

/** What is known of a group at a moment. */
export interface GroupSnapshot extends GroupRecord, Pick<SnapshotSources, "clientId"> {
  readonly group: string;
  readonly checkpoints: readonly Checkpoint[];
  /** Without a topic nothing is asked of Kafka. */
  readonly topic: string | undefined;
  /** undefined where Kafka does not answer: `unknown` says why. */
  readonly log: GroupLog | undefined;
  readonly unknown: string;
}

/** What Kafka knows of a group and its topic. */
export interface GroupLog {
  readonly ranges: ReadonlyMap<number, Omit<LogRange, "committed">>;
  readonly committed: ReadonlyMap<number, bigint>;
  readonly joined: readonly JoinedMember[];
  /** When the oldest record was accepted that is not processed, in milliseconds since 1970; Infinity where there is none. */
  readonly oldest: number | undefined;
}

/** Kafka has so long to answer; the rest is told then. */
const KAFKA_TIMEOUT_MS = 3_000;

/** What PostgreSQL knows of a group. */
export async function readGroup(database: Database, group: string): Promise<GroupRecord> {
  const [control, members, restart] = await Promise.all([
    readControl(database, group),
    listMembers(database, group),
    lastRestart(database, group),
  ]);
  return { control, members, restart };
}

/** Finds out how a group is. It waits for no transition, and for Kafka not for long. */
export async function takeSnapshot(
  sources: SnapshotSources,
  group: string,
  signal: AbortSignal,
): Promise<GroupSnapshot> {
  const { database } = sources;
  const [record, checkpoints] = await Promise.all([
    readGroup(database, group),
    listCheckpoints(database, group),
  ]);
  const topic = topicOf(sources, group, checkpoints);
  const known = { ...record, group, checkpoints, topic, clientId: sources.clientId };
  if (topic === undefined) return { ...known, log: undefined, unknown: "" };
  const limit = AbortSignal.timeout(KAFKA_TIMEOUT_MS);
  try {
    const log = await abortable(
      readKafkaState(sources, { group, topic, checkpoints }),
      AbortSignal.any([signal, limit]),
    );
    return { ...known, log, unknown: "" };
  } catch (error) {
    signal.throwIfAborted();
    if (!limit.aborted && !(error instanceof KafkaError)) throw error;
    const why = limit.aborted
      ? `Kafka did not answer within ${KAFKA_TIMEOUT_MS / 1_000} s`
      : (error as Error).message;
    return { ...known, log: undefined, unknown: `What Kafka knows of the group and its log: ${why}.` };
  }
}

/** The topic that a group consumes: that of the settings, or for a group that has only checkpoints the last of those. */
export function topicOf(
  own: Pick<SnapshotSources, "group" | "topic">,
  group: string,
  checkpoints: readonly Checkpoint[],
): string | undefined {
  return group === own.group ? own.topic : checkpoints.at(-1)?.topic;
}

async function readKafkaState(
  { admin }: SnapshotSources,
  { group, topic, checkpoints }: { group: string; topic: string; checkpoints: readonly Checkpoint[] },
): Promise<GroupLog> {
  const [ranges, committed, joined] = await Promise.all([
    admin.logRanges(topic),
    admin.committedOffsets(group, topic),
    admin.groupMembers(group),
  ]);
  const times = await Promise.all(
    Array.from(ranges, async ([partition, range]) => {
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      const from = resumeOffset(checkpoint, range, committed.get(partition));
      return from === undefined
        ? undefined
        : firstTimestamp(admin, { topic, partition }, { from, end: range.end });
    }),
  );
  const isKnown = times.every((time) => time !== undefined);
  return { ranges, committed, joined, oldest: isKnown ? Math.min(...times) : undefined };
}
