import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";

import { formatConsumerName, parseConsumerName } from "#core/consumers/name.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type LogRange } from "#event-log/log.ts";
import {
  type ClearCheckpointsRequest,
  type ClearCheckpointsResponseSchema,
} from "#gen/weir/admin/v1/consumer_pb.ts";
import { type Checkpoint, clearCheckpoints, listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { lockIfStopped, readControl } from "#postgres/consumers/control.ts";
import { terminateStalledSessionsDuring } from "#postgres/consumers/stalled-sessions.ts";
import { transaction } from "#postgres/db/tx.ts";

import { auditOutcome } from "../audit/interceptor.ts";
import { type AdminContext } from "../context.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { describeForeignMember } from "./restart-runner.ts";

/** The ClearCheckpoints handler. The group must be stopped and have no members, even for a dry run. */
export function createClearCheckpoints(
  server: AdminContext<"eventLog" | "persist" | "storeOn">,
  requireKnownGroup: (group: string) => Promise<void>,
) {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  const { admin } = server.eventLog;
  return (
    { name, dryRun }: ClearCheckpointsRequest,
    context: HandlerContext,
  ): Promise<MessageInitShape<typeof ClearCheckpointsResponseSchema>> => {
    const group = valueOf(parseConsumerName(name));
    return withPermit(context, async () => {
      await requireKnownGroup(group);
      const checkpoints = (await listCheckpoints(database, group)).filter(
        ({ nextOffset }) => nextOffset !== undefined,
      );
      await requireNoMembers(group);
      const topics = new Set(checkpoints.map(({ topic }) => topic));
      // After `weir log move`, Kafka would reject this name.
      if (server.persist.topic !== POSTGRES_TOPICS.events) topics.delete(POSTGRES_TOPICS.events);
      const committed = await readCommitted(group, topics);
      const logs = await readLogs(committed);
      const cleared = await (dryRun === false
        ? clear(group, committed, logs)
        : plan(group, checkpoints, committed, logs));
      auditOutcome(context, { checkpoints: cleared.length });
      return {
        dryRun: dryRun !== false,
        cleared: cleared.map(({ topic, partition, nextOffset: stored }) => {
          const offset = committed.get(topic)?.get(partition);
          return {
            topic,
            partition,
            ...(stored !== undefined && { stored }),
            ...(offset !== undefined && { committed: offset }),
          };
        }),
      };
    });
  };

  async function readCommitted(group: string, topics: ReadonlySet<string>): Promise<Committed> {
    const offsets = Array.from(
      topics,
      async (topic) => [topic, await admin.committedOffsets(group, topic)] as const,
    );
    return new Map(await Promise.all(offsets));
  }

  async function requireNoMembers(group: string): Promise<void> {
    const members = await admin.groupMembers(group);
    if (members.length > 0)
      throw hasMembers(group, `has members: ${members.map(describeForeignMember).join(", ")}`);
  }

  async function readLogs(committed: Committed): Promise<Logs> {
    // A deleted topic has no offsets, and asking for its ranges would fail.
    const existing = [...committed].filter(([, offsets]) => offsets.size > 0);
    return new Map(
      await Promise.all(existing.map(async ([topic]) => [topic, await admin.logRanges(topic)] as const)),
    );
  }

  async function plan(
    group: string,
    checkpoints: readonly Checkpoint[],
    committed: Committed,
    logs: Logs,
  ): Promise<readonly Checkpoint[]> {
    const { desired } = await readControl(database, group);
    if (desired !== "STOPPED") throw hasMembers(group, "is not stopped");
    requireNothingSkipped(group, checkpoints, committed, logs);
    return checkpoints;
  }

  function clear(group: string, committed: Committed, logs: Logs): Promise<readonly Checkpoint[]> {
    const cleared = transaction(database, async (tx) => {
      if (!(await lockIfStopped(tx, group))) throw hasMembers(group, "is not stopped");
      const checkpoints = await clearCheckpoints(tx, server.storeOn(database), group);
      requireNothingSkipped(group, checkpoints, committed, logs);
      return checkpoints;
    });
    return terminateStalledSessionsDuring(database, cleared);
  }
}

/** A group's committed offsets in the log, by topic and partition. */
type Committed = ReadonlyMap<string, ReadonlyMap<number, bigint>>;
/** Topic ids, by topic and partition. */
type Logs = ReadonlyMap<string, ReadonlyMap<number, Pick<LogRange, "topicId">>>;

/** @throws ConnectError OFFSETS_AHEAD if resuming at the log's offsets would skip records that are not stored. */
function requireNothingSkipped(
  group: string,
  checkpoints: readonly Checkpoint[],
  committed: Committed,
  logs: Logs,
): void {
  const ahead = checkpoints.filter(({ topic, partition, nextOffset = 0n, logId }) => {
    // A checkpoint from a different log cannot be compared with the committed offset.
    const isSame = !isDifferentLog(logId, logs.get(topic)?.get(partition)?.topicId);
    return isSame && (committed.get(topic)?.get(partition) ?? 0n) > nextOffset;
  });
  if (ahead.length > 0) throw offsetsAhead(group, ahead, committed);
}

function offsetsAhead(group: string, ahead: readonly Checkpoint[], committed: Committed): ConnectError {
  const details = ahead.map(({ topic, partition, nextOffset }) => {
    const offset = committed.get(topic)?.get(partition);
    return `partition ${partition} of ${topic} is stored up to ${nextOffset}, but the committed offset is ${offset}`;
  });
  const more = details.length > 3 ? `; and ${details.length - 3} more` : "";
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "OFFSETS_AHEAD",
    message:
      `The committed offsets of ${formatConsumerName(group)} are ahead of its checkpoints, so clearing them would skip records. ` +
      `Nothing was cleared. Call RestartConsumer with the target "stored" (weir consumers restart --to stored) to reset the offsets. (${details.slice(0, 3).join("; ")}${more}.)`,
  });
}

function hasMembers(group: string, why: string): ConnectError {
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "GROUP_HAS_MEMBERS",
    message: `${formatConsumerName(group)} ${why}. Stop it with StopConsumer (weir consumers stop) first. Nothing was cleared.`,
  });
}
