import { type Violation, type Result } from "#core/reason.ts";
import { type LogRange } from "#kafka/ports.ts";
import { type Checkpoint } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/persist/claims.ts";
import { type RestartKind, type Seek } from "#postgres/consumers/restarts.ts";

/** Where a group is to go on, as it was asked for. */
export type Target =
  | { readonly kind: "STORED" | "EARLIEST" | "LATEST" }
  /** By partition, the first record from the time on; undefined where there is none. */
  | { readonly kind: "TIME"; readonly offsets: ReadonlyMap<number, bigint | undefined> }
  | { readonly kind: "EXPLICIT"; readonly offsets: readonly ExplicitOffset[] };

/** An offset that was named. */
export interface ExplicitOffset {
  /** The group's own if empty. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
}

/** What a target is held against. */
export interface OffsetState {
  readonly topic: string;
  readonly log: ReadonlyMap<number, Omit<LogRange, "committed">>;
  readonly checkpoints: readonly Checkpoint[];
  /** Kafka's committed offsets. */
  readonly committed: ReadonlyMap<number, bigint>;
}

/** Makes a target concrete: an offset that is on the log for each partition that it is about. Refused with every fault. */
export function planRestart(target: Target, state: OffsetState): Result<readonly Seek[]> {
  const [seeks, violations] =
    target.kind === "EXPLICIT" ? seekExplicit(target.offsets, state) : seekAll(target, state);
  const [first, ...others] = violations;
  return first === undefined ? { ok: true, value: seeks } : { ok: false, violations: [first, ...others] };
}

type Planned = readonly [readonly Seek[], readonly Violation[]];

function seekAll(target: Exclude<Target, { kind: "EXPLICIT" }>, state: OffsetState): Planned {
  const seeks: Seek[] = [];
  const violations: Violation[] = [];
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
        ? "the topic was made anew since, or its log had lost its end"
        : stored > range.end && `the log ends at ${range.end}`;
      if (why) {
        const description = `The checkpoint of partition ${partition}, ${stored}, is not of this log: ${why}. Say where to go on by another target.`;
        violations.push({ field: "stored", reason: "INVALID_TARGET", description });
      } else seek(stored < range.start ? range.start : stored);
    }
  }
  return [seeks, violations];
}

function seekExplicit(offsets: readonly ExplicitOffset[], state: OffsetState): Planned {
  const violations: Violation[] = [];
  const reject = (field: string, description: string): number =>
    violations.push({ field, reason: "INVALID_TARGET", description });
  if (offsets.length === 0) reject("explicit.offsets", "Name an offset at least.");
  const first = new Map<number, number>();
  const seeks = offsets.flatMap(({ topic, partition, offset }, index) => {
    const at = `explicit.offsets[${index}]`;
    if (topic !== "" && topic !== state.topic) {
      reject(`${at}.topic`, `The group consumes ${state.topic}, and not this topic.`);
      return [];
    }
    const range = state.log.get(partition);
    if (range === undefined) {
      reject(`${at}.partition`, `${state.topic} has the partitions 0 to ${state.log.size - 1}.`);
      return [];
    }
    const before = first.get(partition);
    if (before !== undefined)
      reject(`${at}.partition`, `Partition ${partition} is named by explicit.offsets[${before}] already.`);
    else first.set(partition, index);
    if (offset < range.start || offset > range.end)
      reject(
        `${at}.offset`,
        `The log of partition ${partition} goes from ${range.start} to ${range.end}, where the next record will be.`,
      );
    return [seekTo(state, partition, offset)];
  });
  return [seeks, violations];
}

function seekTo({ topic, log, ...known }: OffsetState, partition: number, to: bigint): Seek {
  const { start: logStart, end: logEnd, topicId } = log.get(partition)!;
  const checkpoint = checkpointOf({ topic, ...known }, partition);
  const from = isDifferentLog(checkpoint?.logId, topicId)
    ? undefined
    : (checkpoint?.nextOffset ?? known.committed.get(partition));
  return { topic, partition, from, to, logStart, logEnd, topicId };
}

/**
 * The seeks of a restart once its group has stopped, by the checkpoints as they are then: what was in flight has moved them. What
 * the store has come to is what they say now, and the log's end is not gone back to from beyond.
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

/** How many records a seek passes over, and how many are read again: at most, for the log may have gaps. */
export function distanceOf({ from, to, logStart }: Pick<Seek, "from" | "to" | "logStart">): {
  readonly skipped: bigint;
  readonly repeated: bigint;
} {
  const begin = from === undefined || from < logStart ? logStart : from;
  return { skipped: to > begin ? to - begin : 0n, repeated: begin > to ? begin - to : 0n };
}

function checkpointOf(
  { topic, checkpoints }: Pick<OffsetState, "topic" | "checkpoints">,
  partition: number,
): Checkpoint | undefined {
  return checkpoints.find((each) => each.topic === topic && each.partition === partition);
}
