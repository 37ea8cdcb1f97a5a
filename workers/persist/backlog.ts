import { firstTimestamp } from "#kafka/admin/first-timestamp.ts";
import { type Admin, type LogRange } from "#kafka/ports.ts";
import { listCheckpoints, resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { listMembers } from "#postgres/consumers/control.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Persist } from "./persist.ts";

/** What a worker tells of the log that is not stored yet. */
export interface Backlog extends Disposable {
  /** Asks anew, and answers what the brokers say of the log; an empty map where they do not answer. To be called again and again. */
  refresh(): Promise<ReadonlyMap<number, LogEnds>>;
}

type LogEnds = Omit<LogRange, "committed">;

/** What {@link createBacklog} needs. */
export interface BacklogOptions {
  readonly db: Database;
  readonly persist: Pick<Persist, "progress" | "takeOvers">;
  readonly admin: Pick<Admin, "logRanges" | "committedOffsets" | "readFrom">;
  readonly group: string;
  readonly topic: string;
  /** By what name this process takes partitions over, and is a member of the group. */
  readonly owner: string;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

interface PartitionLabels {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
}

/** What was found of a partition. What is not known is absent. */
interface PartitionLag {
  readonly end: bigint;
  /** The checkpoint less Kafka's committed offset. */
  readonly divergence: bigint | undefined;
  /** Of the first record that is not stored, in seconds. */
  readonly age: number | undefined;
}

/** Partitions that nobody reads, each with the offset that is to be stored next. */
interface Unassigned {
  readonly offsets: ReadonlyMap<number, bigint>;
  /** {@link Persist.takeOvers} when they were found: after another one it may be that they are read. */
  readonly asOf: number;
}

/**
 * The metrics of the partitions that this process stores. While the group is not to run nobody stores any, and a backlog that grows
 * must be seen then, too: each is told of by one worker, so that the sum over all workers is right.
 */
export function createBacklog(options: BacklogOptions): Backlog {
  const { db, persist, admin, group, topic, owner, telemetry, log } = options;
  let found: ReadonlyMap<number, PartitionLag> = new Map();
  let unassigned: Unassigned | undefined;

  /** By partition, the offset that is to be stored next. One that has failed has none: its checkpoint is not of the log. */
  function places(): ReadonlyMap<number, bigint> {
    const { progress } = persist;
    if (progress.length === 0) return unassigned?.asOf === persist.takeOvers ? unassigned.offsets : new Map();
    return new Map(
      progress.flatMap(({ partition, state, nextOffset }) =>
        state === "failed" || nextOffset === undefined ? [] : [[partition, nextOffset]],
      ),
    );
  }

  /** undefined where it fails: what is not known is not shown. */
  async function orUnknown<T>(request: Promise<T>): Promise<T | undefined> {
    return request.catch((error: unknown) => {
      log.debug("Not all is known of what is not stored yet", { error });
      return undefined;
    });
  }

  /** Of what is left: that which it has taken over last, and as the first of the living workers that of those which are gone. */
  async function findUnassigned(
    ranges: ReadonlyMap<number, LogEnds>,
    committed: ReadonlyMap<number, bigint>,
  ): Promise<Unassigned> {
    const asOf = persist.takeOvers;
    const [checkpoints, members] = await Promise.all([listCheckpoints(db, group), listMembers(db, group)]);
    const live = members.filter(({ gone }) => !gone).map(({ worker }) => worker);
    const places = Array.from(ranges, ([partition, range]) => {
      const checkpoint = checkpoints.find((each) => each.topic === topic && each.partition === partition);
      const last = checkpoint?.owner ?? "";
      const isOwn = last === owner || (live[0] === owner && !live.includes(last));
      const next = isOwn ? resumeOffset(checkpoint, range, committed.get(partition)) : undefined;
      return next === undefined ? [] : [[partition, next] as const];
    });
    return { offsets: new Map(places.flat()), asOf };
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
    for (const [partition, offset] of places()) {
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
      // Committed first: what is stored meanwhile is ahead of it, as it always is.
      const committed = await orUnknown(admin.committedOffsets(group, topic));
      const ranges = await orUnknown(admin.logRanges(topic));
      if (persist.progress.length === 0 && ranges !== undefined && committed !== undefined)
        unassigned = (await orUnknown(findUnassigned(ranges, committed))) ?? unassigned;
      const lookups = Array.from(places(), async ([partition, offset]) => {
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
