import { type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { parseConsumerName } from "#core/consumers/name.ts";
import { type DesiredState as Desired, type GroupCommand } from "#core/consumers/state.ts";
import { type ConsumerAdminService, type ConsumerSchema } from "#gen/weir/admin/v1/consumer_pb.ts";
import { listGroups } from "#postgres/consumers/checkpoints.ts";
import { type CommandResult, commandGroup, type GroupControl } from "#postgres/consumers/control.ts";
import { type Database } from "#postgres/db/pool.ts";
import { stopGroup } from "#postgres/consumers/restarts.ts";
import { transaction } from "#postgres/db/tx.ts";

import { auditOutcome } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { valueOf } from "../rpc/errors.ts";
import { createClearCheckpoints } from "./clear-checkpoints.ts";
import { takeSnapshot, type GroupRecord } from "./snapshot.ts";
import { type ControlRequest, notFound, superseded, readControlRequest, commandRejected } from "./request.ts";
import { createDoAndWait } from "./wait.ts";
import { DESIRED, toConsumerMessage } from "./mappers.ts";
import { findSkipped } from "./skipped.ts";
import { createRestartConsumer } from "./restart-consumer.ts";
import { type RestartRunner } from "./restart-runner.ts";

type Command = Extract<GroupCommand, "PAUSE" | "RESUME" | "STOP" | "START">;

const WANTED: Readonly<Record<Command, Desired>> = {
  PAUSE: "PAUSED",
  RESUME: "RUNNING",
  STOP: "STOPPED",
  START: "RUNNING",
};

/**
 * Implements weir.admin.v1.ConsumerAdminService. Commands write a group's desired state to PostgreSQL, and the workers
 * act on it.
 */
export function createConsumerAdmin(
  server: AdminContext<"config" | "eventLog" | "persist" | "storeOn" | "streamsEnd">,
  runner: RestartRunner,
): ServiceImpl<typeof ConsumerAdminService> {
  const { adminDatabase: database, adminLimiter: withPermit, config, eventLog, persist } = server;
  const sources = { ...persist, database, admin: eventLog.admin, clientId: eventLog.clientId };

  async function knownGroups(): Promise<readonly string[]> {
    return [...new Set([persist.group, ...(await listGroups(database))])].toSorted();
  }

  async function requireKnownGroup(group: string): Promise<void> {
    if (group !== persist.group && !(await knownGroups()).includes(group)) throw notFound(group);
  }

  async function describe(
    group: string,
    signal: AbortSignal,
  ): Promise<MessageInitShape<typeof ConsumerSchema>> {
    const snapshot = await takeSnapshot(sources, group, signal);
    return toConsumerMessage(snapshot, await findSkipped(sources, snapshot, signal));
  }

  const maxWaiting = config.admin.concurrency + config.admin.queue;
  const doAndWait = createDoAndWait({ database, withPermit, maxWaiting, stopping: server.streamsEnd });

  const command = (what: Command) => async (request: ControlRequest, context: HandlerContext) => {
    const { group, wait } = readControlRequest(request);
    const by = callerOf(context).principal;
    let seen: GroupControl | undefined;
    const done = await doAndWait(group, wait, context, async () => {
      await requireKnownGroup(group);
      const commanded = await applyCommand(database, { group, command: what, by });
      if ("refused" in commanded) throw commandRejected(group, commanded.refused);
      const { from, to, changed } = commanded;
      auditOutcome(context, { from, to, changed });
      const isReached = (now: GroupRecord): boolean => {
        seen = now.control;
        return seen.desired !== WANTED[what] || hasReachedDesiredState(now);
      };
      return { done: { from, changed }, isReached };
    });
    if (seen !== undefined && seen.desired !== WANTED[what]) throw superseded(group, seen);
    const consumer = await withPermit(context, () => describe(group, context.signal));
    return { changed: done.changed, from: DESIRED[done.from], consumer };
  };

  return {
    listConsumers: (_request, context) =>
      withPermit(context, async (signal) => ({
        consumers: await Promise.all((await knownGroups()).map((group) => describe(group, signal))),
      })),
    getConsumer({ name }, context) {
      const group = valueOf(parseConsumerName(name));
      return withPermit(context, async (signal) => {
        await requireKnownGroup(group);
        return { consumer: await describe(group, signal) };
      });
    },
    pauseConsumer: command("PAUSE"),
    resumeConsumer: command("RESUME"),
    stopConsumer: command("STOP"),
    startConsumer: command("START"),
    restartConsumer: createRestartConsumer(server, { runner, doAndWait, requireKnownGroup, describe }),
    clearCheckpoints: createClearCheckpoints(server, requireKnownGroup),
  };
}

function applyCommand(
  database: Database,
  { group, command, by }: { readonly group: string; readonly command: Command; readonly by: string },
): Promise<CommandResult> {
  // Stopping also abandons a restart in progress.
  if (command === "STOP") return stopGroup(database, { group, by });
  return transaction(database, (tx) => commandGroup(tx, { group, command, by }));
}

/** RUNNING needs one live worker to have caught up. Any other state needs all of them. */
function hasReachedDesiredState({ control, members }: GroupRecord): boolean {
  const live = members.filter(({ gone }) => !gone);
  const hasCaughtUp = ({ revision, state }: (typeof live)[number]): boolean =>
    revision >= control.revision && state === control.desired;
  return control.desired === "RUNNING" ? live.some(hasCaughtUp) : live.every(hasCaughtUp);
}
