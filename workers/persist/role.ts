import { DEAD_LETTER_REASONS } from "#core/dead-letters/dead-letter.ts";
import { type Activity, repeat, UPKEEP_BACK_OFF_MS } from "#runtime/periodic.ts";
import { createWakeup } from "#runtime/wakeup.ts";
import { type Observation } from "#runtime/telemetry.ts";

import { type BacklogOptions, createBacklog } from "./backlog.ts";
import { createCheckpointWatch } from "./checkpoint-watch.ts";
import { describeFailed } from "./failed-partitions.ts";
import { createLogEndWatch, type LogEndWatchOptions } from "./log-end-watch.ts";
import { createGroupMember, type GroupMemberOptions } from "../consumers/group-member.ts";
import { type Persist, type Progress } from "./persist.ts";
import { type Role } from "../role.ts";
import { createStallDetector } from "./stall-detector.ts";

/** Options for {@link createPersistRole}. */
export interface PersistRoleOptions
  extends Omit<BacklogOptions, "persist" | "owner">, Pick<GroupMemberOptions, "worker" | "createConsumer"> {
  readonly admin: BacklogOptions["admin"] & LogEndWatchOptions["admin"];
  /** The handler that the consumers pass records to. */
  readonly persist: Persist;
  /** Makes OpenSearch one of the likely causes of a stall. */
  readonly usesOpenSearch?: boolean;
  /** How often log end offsets are fetched for the lag metrics. */
  readonly lagIntervalMs?: number | undefined;
  /** Of a log that announces its appends to the group's members. */
  readonly appends?: Activity | undefined;
}

const LAG_INTERVAL_MS = 5_000;
const STALL_INTERVAL_MS = 1_000;

/** Stores the events topic whenever the group's desired state is RUNNING. */
export function createPersistRole(options: PersistRoleOptions): Role {
  const { persist, group, topic, worker, telemetry, log, lagIntervalMs = LAG_INTERVAL_MS } = options;
  const stalls = createStallDetector(persist, log, options.usesOpenSearch ?? false);
  const leftGroup = createWakeup();
  const member = createGroupMember({
    ...options,
    onLeft: leftGroup.notify,
    work: () => ({
      generation: persist.generation,
      records: persist.stored,
      failure: describeFailures(persist),
      unhealthyReason: stalls.unhealthyReason,
    }),
  });
  const checkpoints = createCheckpointWatch({ ...options, reopen: (partition) => member.reopen(partition) });
  // The log in PostgreSQL, which announces its appends, cannot go backwards without its checkpoints.
  const logEnds = options.appends ? undefined : createLogEndWatch(options);

  async function watchBacklog(signal: AbortSignal): Promise<void> {
    using backlog = createBacklog({ ...options, owner: worker });
    const backOff = options.appends && { activity: options.appends, maxMs: UPKEEP_BACK_OFF_MS };
    const loop = {
      name: "Measuring consumer lag",
      intervalMs: lagIntervalMs,
      signal,
      wakeup: leftGroup,
      backOff,
    };
    await repeat(loop, async () => {
      const ranges = await backlog.refresh();
      stalls.update(ranges);
      const { progress } = persist;
      const isCaughtUp = progress.every(
        (each) => each.nextOffset === (ranges.get(each.partition)?.end ?? -1n),
      );
      return isCaughtUp && progress.length > 0 ? undefined : { waitMs: lagIntervalMs };
    });
  }

  function partitions(): Observation<"weir.consumer.partitions">[] {
    const count = (state: Progress["state"]): number =>
      persist.progress.filter((each) => each.state === state).length;
    return (["assigned", "stopped", "failed"] as const).map((state) => [{ group, state }, count(state)]);
  }

  return {
    name: "persist",
    ready: Promise.resolve(),
    dependencies: ["event_log", "postgresql", "opensearch"],
    get unhealthyReason() {
      return describeFailures(persist) ?? stalls.unhealthyReason ?? member.unhealthyReason;
    },
    get note() {
      return member.note;
    },
    get faults() {
      return logEnds?.faults ?? [];
    },
    get failed() {
      const states = persist.progress.map(({ state }) => state);
      return states.includes("failed") && !states.includes("stopped");
    },
    async run(signal) {
      // Start the counters at zero, or alerts on their increase would miss the first count.
      telemetry.count("weir.persist.gaps", { topic }, 0);
      for (const reason of DEAD_LETTER_REASONS) telemetry.count("weir.dead_letters", { reason }, 0);
      using _partitions = telemetry.observe("weir.consumer.partitions", partitions);
      await Promise.all([
        member.run(signal),
        checkpoints.run(signal),
        logEnds?.run(lagIntervalMs, signal),
        watchBacklog(signal),
        repeat({ name: "Logging stalled partitions", intervalMs: STALL_INTERVAL_MS, signal }, () =>
          stalls.logNewStalls(),
        ),
      ]);
    },
  };
}

/** Instructions for the operator if any partition has failed. */
function describeFailures({ progress }: Pick<Persist, "progress">): string | undefined {
  const failed = progress.flatMap((each) => (each.state === "failed" ? [each.failure] : []));
  return failed.length > 0 ? describeFailed(failed) : undefined;
}
