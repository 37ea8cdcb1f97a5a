import { EventLogError } from "#event-log/errors.ts";
import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { type Admin, type GroupMember as JoinedMember, type LogRange } from "#event-log/log.ts";
import { noteLogRanges } from "#postgres/consumers/log-partitions.ts";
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

/** Where a group's state is read from. */
export interface SnapshotSources {
  readonly database: Database;
  readonly admin: Pick<Admin, "logRanges" | "committedOffsets" | "groupMembers" | "readFrom">;
  /** The consumer group that stores events, and the topic that it consumes. */
  readonly group: string;
  readonly topic: string;
  /** The client id of Weir's processes. */
  readonly clientId: string;
}

/** A group's state in PostgreSQL. */
export interface GroupRecord {
  readonly control: GroupControl;
  /** The workers. */
  readonly members: readonly GroupMember[];
  readonly restart: Restart | undefined;
}

/** A group's state in PostgreSQL and the log at one moment. */
export interface GroupSnapshot extends GroupRecord, Pick<SnapshotSources, "clientId"> {
  readonly group: string;
  readonly checkpoints: readonly Checkpoint[];
  /** If undefined, the log is not queried. */
  readonly topic: string | undefined;
  /** Undefined if the log is unavailable; `logError` then gives the reason. */
  readonly log: GroupLog | undefined;
  readonly logError?: Error;
}

/** The state of a group and its topic in the log. */
export interface GroupLog {
  readonly ranges: ReadonlyMap<number, Omit<LogRange, "committed">>;
  readonly committed: ReadonlyMap<number, bigint>;
  readonly joined: readonly JoinedMember[];
  /**
   * The accept time of each partition's oldest unprocessed record, in milliseconds since 1970. It is Infinity if there is
   * none, and absent if it is unknown.
   */
  readonly oldestByPartition: ReadonlyMap<number, number>;
  /** The partitions whose oldest unprocessed record could not be read. There is no error if an open transaction blocks it. */
  readonly unreadable: ReadonlyMap<number, { readonly offset: bigint; readonly error?: Error }>;
}

/** How long a check waits for the log. A distant database needs longer, for a login and a round trip for each partition. */
export function logTimeoutMs(database: Database): number {
  return 3_000 + 1_000 * Math.floor((4 * database.loginMs()) / 1_000);
}

/** A group's state in PostgreSQL. */
export async function readGroup(database: Database, group: string): Promise<GroupRecord> {
  const [control, members, restart] = await Promise.all([
    readControl(database, group),
    listMembers(database, group),
    lastRestart(database, group),
  ]);
  return { control, members, restart };
}

/** Reads a group's current state, without waiting for transitions to finish. */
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
  if (topic === undefined) return { ...known, log: undefined };
  const timeoutMs = logTimeoutMs(database);
  const limit = AbortSignal.timeout(timeoutMs);
  const ask: Ask = (request) =>
    abortable(request, AbortSignal.any([signal, limit])).catch((error: unknown) => {
      signal.throwIfAborted();
      if (error instanceof EventLogError) return error;
      if (limit.aborted) return new EventLogError(`the log did not respond within ${timeoutMs / 1_000} s`);
      throw error;
    });
  const offsets = await ask(readOffsets(sources, group, topic));
  if (offsets instanceof Error) return { ...known, log: undefined, logError: offsets };
  const { checkpoints: current, ...log } = offsets;
  return {
    ...known,
    checkpoints: current,
    log: { ...log, ...(await readOldest(sources, topic, offsets, ask)) },
  };
}

/** Returns the result of a request to the log, or its error if the log fails or the snapshot's time is up. */
type Ask = <T>(request: Promise<T>) => Promise<T | EventLogError>;
type Offsets = Pick<GroupSnapshot, "checkpoints"> & Pick<GroupLog, "ranges" | "committed" | "joined">;

/** The topic that a group consumes: the configured topic for our own group, otherwise that of its last checkpoint. */
export function topicOf(
  own: Pick<SnapshotSources, "group" | "topic">,
  group: string,
  checkpoints: readonly Checkpoint[],
): string | undefined {
  return group === own.group ? own.topic : checkpoints.at(-1)?.topic;
}

/**
 * Records reach the log's end, then the checkpoint, then the committed offset. Reading them in the opposite order keeps a
 * batch that is stored meanwhile from making the divergence or the lag negative.
 */
async function readOffsets(
  { admin, database }: SnapshotSources,
  group: string,
  topic: string,
): Promise<Offsets> {
  const committed = await admin.committedOffsets(group, topic);
  const all = await listCheckpoints(database, group);
  const [ranges, joined] = await Promise.all([admin.logRanges(topic), admin.groupMembers(group)]);
  // A backlog that Weir has shown must not vanish unnoticed. The snapshot is also needed while PostgreSQL rejects writes.
  await noteLogRanges(database, topic, ranges).catch(() => {});
  // A topic can be recreated with fewer partitions, and the checkpoints of the others remain.
  const checkpoints = all.filter((each) => each.topic !== topic || ranges.has(each.partition));
  return { checkpoints, ranges, committed, joined };
}

async function readOldest(
  { admin }: SnapshotSources,
  topic: string,
  { checkpoints, ranges, committed }: Offsets,
  ask: Ask,
): Promise<Pick<GroupLog, "oldestByPartition" | "unreadable">> {
  const oldestByPartition = new Map<number, number>();
  const unreadable = new Map<number, { readonly offset: bigint; readonly error?: Error }>();
  await Promise.all(
    Array.from(ranges, async ([partition, range]) => {
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      const from = resumeOffset(checkpoint, range, committed.get(partition));
      if (from === undefined) return;
      const time = await ask(firstTimestamp(admin, { topic, partition }, { from, end: range.end }));
      if (typeof time === "number") oldestByPartition.set(partition, time);
      else unreadable.set(partition, { offset: from, ...(time && { error: time }) });
    }),
  );
  return { oldestByPartition, unreadable };
}
