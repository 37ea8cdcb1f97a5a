import { type Result } from "#core/reason.ts";
import { createViolationCollector } from "#core/violations.ts";
import { type LogRange } from "#event-log/log.ts";
import { deletedUnread, type SeenPartition } from "#postgres/consumers/log-partitions.ts";
import { type Checkpoint } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { type RestartKind, type Seek } from "#postgres/consumers/restarts.ts";

/** Where a group should resume. */
export type Target =
  | { readonly kind: "STORED" | "EARLIEST" | "LATEST" }
  /** By partition, the first offset at or after the time; undefined if there is none. */
  | { readonly kind: "TIME"; readonly offsets: ReadonlyMap<number, bigint | undefined> }
  | { readonly kind: "EXPLICIT"; readonly offsets: readonly ExplicitOffset[] };

/** An offset given in the request. */
export interface ExplicitOffset {
  /** If empty, the group's topic. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
}

/** The current offsets that a target is resolved against. */
export interface OffsetState {
  readonly topic: string;
  readonly log: ReadonlyMap<number, Omit<LogRange, "committed">>;
  readonly checkpoints: readonly Checkpoint[];
  /** The log's committed offsets. */
  readonly committed: ReadonlyMap<number, bigint>;
  /** What Weir has seen of the log's partitions. */
  readonly seen?: ReadonlyMap<number, SeenPartition>;
}

/** Resolves a target to a valid offset for each partition that it covers, or returns every violation. */
export function planRestart(target: Target, state: OffsetState): Result<readonly Seek[]> {
  const violations = createViolationCollector();
  const reject: Reject = (field, description) => violations.add(field, "INVALID_TARGET", description);
  const seeks =
    target.kind === "EXPLICIT" ? seekExplicit(target.offsets, state, reject) : seekAll(target, state, reject);
  return violations.result(() => seeks);
}

type Reject = (field: string, description: string) => void;

function seekAll(target: Exclude<Target, { kind: "EXPLICIT" }>, state: OffsetState, reject: Reject): Seek[] {
  const seeks: Seek[] = [];
  for (const partition of [...state.log.keys()].toSorted((a, b) => a - b)) {
    const range = state.log.get(partition)!;
    const seek = (to: bigint): number => seeks.push(seekTo(state, partition, to));
    if (target.kind === "EARLIEST") seek(range.start);
    else if (target.kind === "LATEST") seek(range.end);
    else if (target.kind === "TIME") seek(target.offsets.get(partition) ?? range.end);
    else {
      const checkpoint = checkpointOf(state, partition);
      const stored = checkpoint?.nextOffset ?? range.start;
      const why = isDifferentLog(checkpoint?.logId, range.topicId)
        ? "the topic was recreated or its log was truncated"
        : stored > range.end && `the log ends at ${range.end}`;
      if (why) {
        const description = `The checkpoint of partition ${partition} (${stored}) does not match the log: ${why}. Choose another target.`;
        reject("stored", description);
      } else seek(stored < range.start ? range.start : stored);
    }
  }
  return seeks;
}

function seekExplicit(offsets: readonly ExplicitOffset[], state: OffsetState, reject: Reject): Seek[] {
  if (offsets.length === 0)
    reject(
      "explicit.offsets",
      'At least one offset is required, as in "offsets": [{"partition": 0, "offset": "0"}].',
    );
  const first = new Map<number, number>();
  return offsets.flatMap(({ topic, partition, offset }, index) => {
    const at = `explicit.offsets[${index}]`;
    if (topic !== "" && topic !== state.topic) {
      reject(`${at}.topic`, `The group consumes only the topic ${state.topic}.`);
      return [];
    }
    const range = state.log.get(partition);
    if (range === undefined) {
      reject(`${at}.partition`, `${state.topic} has partitions 0 to ${state.log.size - 1}.`);
      return [];
    }
    const before = first.get(partition);
    if (before !== undefined)
      reject(`${at}.partition`, `Partition ${partition} is already listed in explicit.offsets[${before}].`);
    else first.set(partition, index);
    if (offset < range.start || offset > range.end)
      reject(
        `${at}.offset`,
        `The offset for partition ${partition} must be between ${range.start} and ${range.end}.`,
      );
    return [seekTo(state, partition, offset)];
  });
}

function seekTo({ topic, log, ...known }: OffsetState, partition: number, to: bigint): Seek {
  const { start: logStart, end: logEnd, topicId } = log.get(partition)!;
  const checkpoint = checkpointOf({ topic, ...known }, partition);
  const seek = { topic, partition, from: undefined, to, logStart, logEnd, topicId };
  if (isDifferentLog(checkpoint?.logId, topicId)) return seek;
  const deleted = deletedUnread(known.seen?.get(partition), { start: logStart, topicId });
  const from = checkpoint?.nextOffset ?? known.committed.get(partition);
  return { ...seek, from, ...(deleted && { lostFrom: deleted.from }) };
}

/**
 * Updates a restart's seeks after the group has drained, because batches in flight may have advanced the checkpoints.
 * The targets STORED and LATEST follow the checkpoint forward instead of rewinding it.
 */
export function refreshSeeks(
  kind: RestartKind,
  seeks: readonly Seek[],
  checkpoints: readonly Checkpoint[],
): readonly Seek[] {
  return seeks.map((seek) => {
    const checkpoint = checkpointOf({ topic: seek.topic, checkpoints }, seek.partition);
    if (checkpoint?.nextOffset === undefined || isDifferentLog(checkpoint.logId, seek.topicId)) return seek;
    const from = checkpoint.nextOffset;
    const keepsProgress = from > seek.to && (kind === "STORED" || kind === "LATEST");
    return { ...seek, from, to: keepsProgress ? from : seek.to };
  });
}

/** How many records a seek skips and how many it rereads. Both are upper limits, because the log may have gaps. */
export function distanceOf({ from, to, logStart }: Pick<Seek, "from" | "to" | "logStart">): {
  readonly skipped: bigint;
  readonly repeated: bigint;
} {
  const begin = from === undefined || from < logStart ? logStart : from;
  return { skipped: to > begin ? to - begin : 0n, repeated: begin > to ? begin - to : 0n };
}

/** How many records the log has deleted before the group read them, at most. */
export function countLost({ lostFrom, logStart }: Pick<Seek, "lostFrom" | "logStart">): bigint {
  return logStart - (lostFrom ?? logStart);
}

function checkpointOf(
  { topic, checkpoints }: Pick<OffsetState, "topic" | "checkpoints">,
  partition: number,
): Checkpoint | undefined {
  return checkpoints.find((each) => each.topic === topic && each.partition === partition);
}
