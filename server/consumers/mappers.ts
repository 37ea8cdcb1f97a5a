import { type MessageInitShape } from "@bufbuild/protobuf";

import { formatConsumerName } from "#core/consumers/name.ts";
import { type DesiredState as Desired, type MemberState } from "#core/consumers/state.ts";
import { type GroupMember as JoinedMember } from "#event-log/log.ts";
import {
  type ConsumerMemberSchema,
  type ConsumerPartitionSchema,
  type ConsumerRestartSchema,
  type ConsumerSchema,
  ConsumerState,
  DesiredState,
  RestartStep,
  type SeekSchema,
  type SkippedRecordsSchema,
} from "#gen/weir/admin/v1/consumer_pb.ts";
import { resumeOffset } from "#postgres/consumers/checkpoints.ts";
import { type GroupMember } from "#postgres/consumers/control.ts";
import { type Restart, type Seek } from "#postgres/consumers/restarts.ts";

import { fromMicros, toDuration } from "../rpc/mappers.ts";
import { type Skipped } from "./skipped.ts";
import { type GroupSnapshot, type GroupLog } from "./snapshot.ts";
import { countLost, distanceOf } from "./restart-plan.ts";
import { describeForeignMember } from "./restart-runner.ts";

/** Maps a desired state to its protobuf enum. */
export const DESIRED: Readonly<Record<Desired, DesiredState>> = {
  RUNNING: DesiredState.RUNNING,
  PAUSED: DesiredState.PAUSED,
  STOPPED: DesiredState.STOPPED,
  RESTARTING: DesiredState.RESTARTING,
};

const STATES: Readonly<Record<MemberState, ConsumerState>> = {
  STARTING: ConsumerState.STARTING,
  RUNNING: ConsumerState.RUNNING,
  PAUSING: ConsumerState.PAUSING,
  PAUSED: ConsumerState.PAUSED,
  STOPPING: ConsumerState.STOPPING,
  STOPPED: ConsumerState.STOPPED,
  FAILED: ConsumerState.FAILED,
};

const STEPS: Readonly<Record<Restart["step"], RestartStep>> = {
  DRAINING: RestartStep.DRAINING,
  MOVING: RestartStep.MOVING,
  STARTING: RestartStep.STARTING,
  COMPLETED: RestartStep.COMPLETED,
};

/** The state that a member reaches for each desired state. */
const TARGET_STATE: Readonly<Record<Desired, MemberState>> = {
  RUNNING: "RUNNING",
  PAUSED: "PAUSED",
  STOPPED: "STOPPED",
  RESTARTING: "STOPPED",
};
/** Member states that determine the group's state, highest priority first. */
const STATE_PRECEDENCE: readonly MemberState[] = ["PAUSING", "STOPPING", "STARTING", "FAILED"];

/**
 * A group's observed state: that of its live members if they agree, otherwise that of the members that are not there
 * yet. It is FAILED if a member has failed and none is in transition, and undefined if there is no live member.
 */
export function observedState(
  members: readonly Pick<GroupMember, "gone" | "state">[],
  desired: Desired,
): MemberState | undefined {
  const states = members.filter(({ gone }) => !gone).map(({ state }) => state);
  return (
    STATE_PRECEDENCE.find((state) => states.includes(state)) ??
    states.find((state) => state !== TARGET_STATE[desired]) ??
    states[0]
  );
}

/**
 * The members of the consumer group that are not Weir workers. The log lists a joining worker before the worker knows its
 * member id, so each starting worker accounts for one member with Weir's client id.
 */
export function findForeignMembers<T extends Pick<JoinedMember, "id" | "clientId">>(
  joined: readonly T[],
  members: readonly Pick<GroupMember, "gone" | "state" | "memberId">[],
  clientId: string,
): readonly T[] {
  let joining = members.filter(({ gone, state }) => !gone && state === "STARTING").length;
  return joined
    .filter(({ id }) => !members.some(({ memberId }) => memberId === id))
    .filter((each) => each.clientId !== clientId || joining-- <= 0);
}

/** Converts a snapshot to its protobuf message. */
export function toConsumerMessage(
  snapshot: GroupSnapshot,
  skipped?: Skipped,
): MessageInitShape<typeof ConsumerSchema> {
  const { group, control, members, restart, checkpoints, log } = snapshot;
  const { desired, changedBy, changedAt } = control;
  const state = observedState(members, desired);
  const partitions = toPartitionMessages(snapshot);
  const lags = partitions.map(({ lag }) => lag);
  const lag = lags.reduce(
    (sum, each) => (sum === undefined || each === undefined ? undefined : sum + each),
    0n,
  );
  const isAgeKnown = log !== undefined && log.oldestByPartition.size === log.ranges.size;
  const ageMs = isAgeKnown
    ? Math.max(0, Date.now() - Math.min(...log.oldestByPartition.values()))
    : undefined;
  return {
    name: formatConsumerName(group),
    desiredState: DESIRED[desired],
    observedState: state === undefined ? ConsumerState.UNSPECIFIED : STATES[state],
    generation: checkpoints.reduce((last, each) => (each.generation > last ? each.generation : last), 1n),
    members: members.map(toMemberMessage),
    ...(restart && { restart: toRestartMessage(restart) }),
    partitions,
    changedBy: changedBy ?? "",
    ...(changedAt !== undefined && { changeTime: fromMicros(changedAt) }),
    ...(log !== undefined && lag !== undefined && { lag }),
    ...(ageMs !== undefined && { oldestAge: toDuration(ageMs) }),
    unknown: describeUnknown(snapshot),
    strangers: findForeignMembers(log?.joined ?? [], members, snapshot.clientId).map(describeForeignMember),
    ...(skipped && { skipped: toSkippedMessage(skipped) }),
  };
}

function toSkippedMessage({ records, storable }: Skipped): MessageInitShape<typeof SkippedRecordsSchema> {
  const rewindOffsets = Array.from(storable?.firstOffsets ?? [], ([partition, offset]) => ({
    partition,
    offset,
  }));
  return { records, storableRecords: storable?.records, rewindOffsets };
}

function describeUnknown({ log, logError }: GroupSnapshot): string {
  if (logError)
    return `Could not read the group's offsets and members from the event log: ${logError.message}.`;
  const error = [...(log?.unreadable.values() ?? [])].find((each) => each.error)?.error;
  return error ? `Could not read the oldest unprocessed record: ${error.message}.` : "";
}

function toMemberMessage(member: GroupMember): MessageInitShape<typeof ConsumerMemberSchema> {
  const { worker, state, gone, generation, partitions, records, error, startedAt, heartbeatAt } = member;
  return {
    worker,
    state: STATES[state],
    gone,
    generation,
    // The partitions that a dead worker last reported are no longer its own.
    partitions: gone ? [] : [...partitions],
    records,
    error,
    startTime: fromMicros(startedAt),
    heartbeatTime: fromMicros(heartbeatAt),
  };
}

function toPartitionMessages({
  topic = "",
  log,
  checkpoints,
  members,
}: GroupSnapshot): MessageInitShape<typeof ConsumerPartitionSchema>[] {
  const own = checkpoints.filter((each) => each.topic === topic);
  const numbers = new Set([...(log?.ranges.keys() ?? []), ...own.map(({ partition }) => partition)]);
  return [...numbers]
    .toSorted((a, b) => a - b)
    .map((partition) => {
      const checkpoint = own.find((each) => each.partition === partition);
      const owner = members.find(({ gone, partitions }) => !gone && partitions.includes(partition));
      const stored = checkpoint?.nextOffset;
      return {
        topic,
        partition,
        ...(stored !== undefined && { stored }),
        ...(log && toLogFields(log, partition, checkpoint)),
        worker: owner?.worker ?? "",
      };
    });
}

function toLogFields(
  { ranges, committed: allCommitted }: GroupLog,
  partition: number,
  checkpoint: GroupSnapshot["checkpoints"][number] | undefined,
): MessageInitShape<typeof ConsumerPartitionSchema> {
  const committed = allCommitted.get(partition);
  const range = ranges.get(partition);
  const next = range && resumeOffset(checkpoint, range, committed);
  const stored = checkpoint?.nextOffset;
  return {
    ...(committed !== undefined && { committed }),
    ...(range && { logStart: range.start, logEnd: range.end }),
    ...(range && next !== undefined && { lag: range.end - next }),
    ...(stored !== undefined && committed !== undefined && { divergence: stored - committed }),
  };
}

function toRestartMessage(restart: Restart): MessageInitShape<typeof ConsumerRestartSchema> {
  const { step, failure, seeks, generation, startedBy, startedAt, endedAt } = restart;
  return {
    step: STEPS[step],
    error: failure === undefined ? "" : `${failure.reason}: ${failure.error}`,
    seeks: seeks.map(toSeekMessage),
    generation: generation ?? 0n,
    startedBy,
    startTime: fromMicros(startedAt),
    ...(endedAt !== undefined && { endTime: fromMicros(endedAt) }),
  };
}

/** Converts a seek to its protobuf message. */
export function toSeekMessage(seek: Seek): MessageInitShape<typeof SeekSchema> {
  const { topic, partition, from, to, logStart, logEnd } = seek;
  return {
    topic,
    partition,
    ...(from !== undefined && { from }),
    to,
    logStart,
    logEnd,
    ...distanceOf(seek),
    lost: countLost(seek),
    summary: `Partition ${partition} resumes at offset ${to}${from === undefined ? "" : `, and was at ${from}`}.`,
  };
}
