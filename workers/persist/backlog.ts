import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { type Admin, type LogRange } from "#event-log/log.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { listMembers } from "#postgres/consumers/control.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Persist } from "./persist.ts";

/** The lag metrics of a worker. */
export interface Backlog extends Disposable {
  /** Call periodically. Returns each partition's offset range, or an empty map if the log is unavailable. */
  refresh(): Promise<ReadonlyMap<number, LogEnds>>;
}

type LogEnds = Omit<LogRange, "committed">;

/** Options for {@link createBacklog}. */
export interface BacklogOptions {
  readonly db: Database;
  readonly persist: Pick<Persist, "progress" | "takeOvers">;
  readonly admin: Pick<Admin, "logRanges" | "committedOffsets" | "readFrom">;
  readonly group: string;
  readonly topic: string;
  /** This worker's id, as used in checkpoints and member reports. */
  readonly owner: string;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

interface PartitionLabels {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
}

/** Measurements of one partition. Unknown values are undefined. */
interface PartitionLag {
  readonly end: bigint;
  /** The checkpoint minus the log's committed offset. */
  readonly divergence: bigint | undefined;
  /** The age of the first record that is not stored yet, in seconds. */
  readonly age: number | undefined;
}

/** Partitions that no worker is consuming, with the next offset to store for each. */
interface Unassigned {
  readonly offsets: ReadonlyMap<number, bigint>;
  /** {@link Persist.takeOvers} at the time of the lookup. A later takeover makes the result stale. */
  readonly asOf: number;
}

/**
 * Reports lag metrics for the partitions that this worker stores. A backlog must also be visible in a partition that
 * nobody consumes, because it was just added or the group is paused. Each of those is reported by exactly one worker,
 * which keeps sums across workers correct.
 */
export function createBacklog(options: BacklogOptions): Backlog {
  const { db, persist, admin, group, topic, owner, telemetry, log } = options;
  let found: ReadonlyMap<number, PartitionLag> = new Map();
  let unassigned: Unassigned | undefined;

  /**
   * The next offset to store, by partition. Failed partitions are left out, because their checkpoint does not match the
   * log.
   */
  function nextOffsets(): ReadonlyMap<number, bigint> {
    const offsets = new Map(unassigned?.asOf === persist.takeOvers ? unassigned.offsets : []);
    for (const { partition, state, nextOffset } of persist.progress)
      if (state !== "failed" && nextOffset !== undefined) offsets.set(partition, nextOffset);
    return offsets;
  }

  /** An unknown value is left out of the metrics. */
  async function orUnknown<T>(request: Promise<T>): Promise<T | undefined> {
    return request.catch((error: unknown) => {
      log.debug("Could not measure part of the backlog", { error });
      return undefined;
    });
  }

  /** A worker reports the partitions it owned last. The first live worker also reports those whose owner is gone. */
  async function findUnassigned(
    ranges: ReadonlyMap<number, LogEnds>,
    committed: ReadonlyMap<number, bigint>,
  ): Promise<Unassigned> {
    const asOf = persist.takeOvers;
    const assigned = new Set(persist.progress.map(({ partition }) => partition));
    if (assigned.size === ranges.size) return { offsets: new Map(), asOf };
    const [checkpoints, members] = await Promise.all([listCheckpoints(db, group), listMembers(db, group)]);
    const present = members.filter(({ gone }) => !gone);
    const live = present.map(({ worker }) => worker);
    for (const { worker, partitions } of present)
      if (worker !== owner) for (const partition of partitions) assigned.add(partition);
    const offsets = Array.from(ranges, ([partition, range]) => {
      if (assigned.has(partition)) return [];
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      const last = checkpoint?.owner ?? "";
      const isOwn = last === owner || (live[0] === owner && !live.includes(last));
      const next = isOwn ? resumeOffset(checkpoint, range, committed.get(partition)) : undefined;
      return next === undefined ? [] : [[partition, next] as const];
    });
    return { offsets: new Map(offsets.flat()), asOf };
  }

  async function measure(
    partition: number,
    from: bigint,
    end: bigint,
    committed: bigint | undefined,
  ): Promise<PartitionLag> {
    const first = await orUnknown(firstTimestamp(admin, { topic, partition }, { from, end }));
    return {
      end,
      divergence: committed === undefined ? undefined : from - committed,
      age: first === undefined ? undefined : Math.max(0, (Date.now() - first) / 1_000),
    };
  }

  function* observe(
    valueOf: (found: PartitionLag, offset: bigint) => bigint | number | undefined,
  ): Generator<readonly [PartitionLabels, number]> {
    for (const [partition, offset] of nextOffsets()) {
      const orUnknown = found.get(partition);
      const value = orUnknown && valueOf(orUnknown, offset);
      if (value !== undefined) yield [{ group, topic, partition }, Number(value)];
    }
  }

  const observed = new DisposableStack();
  observed.use(
    telemetry.observe("weir.consumer.lag", () =>
      observe(({ end }, offset) => (end > offset ? end - offset : 0n)),
    ),
  );
  observed.use(telemetry.observe("weir.consumer.divergence", () => observe(({ divergence }) => divergence)));
  observed.use(telemetry.observe("weir.consumer.oldest.age", () => observe(({ age }) => age)));

  return {
    async refresh() {
      // Read committed offsets first, so that a batch stored in between cannot make the divergence negative.
      const committed = await orUnknown(admin.committedOffsets(group, topic));
      const ranges = await orUnknown(admin.logRanges(topic));
      if (ranges !== undefined && committed !== undefined)
        unassigned = (await orUnknown(findUnassigned(ranges, committed))) ?? unassigned;
      const lookups = Array.from(nextOffsets(), async ([partition, offset]) => {
        const end = ranges?.get(partition)?.end;
        return end === undefined
          ? []
          : [[partition, await measure(partition, offset, end, committed?.get(partition))] as const];
      });
      found = new Map((await Promise.all(lookups)).flat());
      return ranges ?? new Map<number, LogEnds>();
    },
    [Symbol.dispose]: () => observed.dispose(),
  };
}
