import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";

import { confirmedRanges } from "#event-log/confirmed-ranges.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import {
  type ConsumerSchema,
  type RestartConsumerRequest,
  type RestartConsumerResponseSchema,
} from "#gen/weir/admin/v1/consumer_pb.ts";
import { listSeenPartitions } from "#postgres/consumers/log-partitions.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { beginRestart, readRestart, type Restart, type Seek } from "#postgres/consumers/restarts.ts";

import { auditOutcome } from "../audit/interceptor.ts";
import { listChoices } from "../rpc/choices.ts";
import { callerOf } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { invalidField, toConnectError, valueOf } from "../rpc/errors.ts";
import { toMicros } from "../rpc/mappers.ts";
import { topicOf } from "./snapshot.ts";
import { readControlRequest, commandRejected } from "./request.ts";
import { type DoAndWait } from "./wait.ts";
import { toSeekMessage } from "./mappers.ts";
import { countLost, distanceOf, planRestart, type Target } from "./restart-plan.ts";
import { type RestartRunner } from "./restart-runner.ts";

/** Options for {@link createRestartConsumer}. */
export interface RestartOptions {
  readonly doAndWait: DoAndWait;
  readonly runner: Pick<RestartRunner, "take" | "drainError" | "owner" | "leaseMs">;
  readonly requireKnownGroup: (group: string) => Promise<void>;
  readonly describe: (group: string, signal: AbortSignal) => Promise<MessageInitShape<typeof ConsumerSchema>>;
}

type RestartResponse = MessageInitShape<typeof RestartConsumerResponseSchema>;

/** The RestartConsumer handler. It plans and begins a restart, which the runner then executes. */
export function createRestartConsumer(
  server: AdminContext<"eventLog" | "persist">,
  { runner, doAndWait, requireKnownGroup, describe }: RestartOptions,
): (request: RestartConsumerRequest, context: HandlerContext) => Promise<RestartResponse> {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  return async (request, context) => {
    const { group, wait } = readControlRequest(request);
    const respond = async (seeks: readonly Seek[]): Promise<RestartResponse> => ({
      seeks: seeks.map(toSeekMessage),
      dryRun: request.dryRun !== false,
      consumer: await withPermit(context, (signal) => describe(group, signal)),
    });
    const plan = async (): Promise<{ readonly kind: Restart["kind"]; readonly seeks: readonly Seek[] }> => {
      await requireKnownGroup(group);
      return resolve(server, group, request.target).catch((error: unknown) => {
        throw error instanceof EventLogError ? cannotInspect(group, error) : error;
      });
    };
    if (request.dryRun !== false) {
      const { seeks } = await withPermit(context, plan);
      auditOutcome(context, summarise(seeks));
      return respond(seeks);
    }
    const { begun } = await doAndWait(group, wait, context, async () => {
      const { kind, seeks } = await plan();
      const startedBy = callerOf(context).principal;
      const { owner, leaseMs } = runner;
      const started = await beginRestart(database, { group, kind, seeks, startedBy, owner, leaseMs });
      if ("refused" in started) throw commandRejected(group, started.refused);
      auditOutcome(context, summarise(seeks));
      runner.take(started.begun);
      const { id } = started.begun;
      return {
        done: started,
        isReached: ({ restart }) => restart?.id !== id || restart.endedAt !== undefined,
        logError: () => runner.drainError(group),
      };
    });
    if (wait === 0) return respond(begun.seeks);
    // Read this restart by id, because another may have begun since.
    const now = await withPermit(context, () => readRestart(database, begun.id));
    if (now?.failure !== undefined) throw restartFailed(now, now.failure);
    return respond((now ?? begun).seeks);
  };
}

/** Resolves the request's target to offsets. */
async function resolve(
  { adminDatabase: database, eventLog: { admin }, persist }: AdminContext<"eventLog" | "persist">,
  group: string,
  target: RestartConsumerRequest["target"],
): Promise<{ readonly kind: Restart["kind"]; readonly seeks: readonly Seek[] }> {
  const at = readTarget(target);
  const checkpoints = await listCheckpoints(database, group);
  const topic = topicOf(persist, group, checkpoints) ?? "";
  if (at === "STORED" && !checkpoints.some((each) => each.topic === topic && each.nextOffset !== undefined))
    throw noCheckpoints(group);
  const [log, committed] = await Promise.all([
    // The other targets depend on where the partitions end.
    at === "EARLIEST" ? admin.logRanges(topic) : confirmedRanges(admin, topic),
    admin.committedOffsets(group, topic),
    // Only the drain needs the members, but if it cannot list them, it leaves the group stopped.
    admin.groupMembers(group),
  ]);
  const offsetState = { topic, log, committed, checkpoints, seen: await listSeenPartitions(database, topic) };
  const planned = planRestart(await toTarget(at, admin, topic, [...log.keys()]), offsetState);
  return { kind: typeof at === "object" ? at.kind : at, seeks: valueOf(planned) };
}

/** A validated target, before it is resolved to offsets. */
type RequestedTarget =
  | "STORED"
  | "EARLIEST"
  | "LATEST"
  | { readonly kind: "TIME"; readonly since: number }
  | Extract<Target, { kind: "EXPLICIT" }>;

function readTarget(target: RestartConsumerRequest["target"]): RequestedTarget {
  const invalid = (field: string, description: string): Error =>
    invalidField(field, "INVALID_TARGET", description);
  switch (target.case) {
    case "stored":
      return "STORED";
    case "earliest":
      return "EARLIEST";
    case "latest":
      return "LATEST";
    case "time": {
      const micros = toMicros(target.value);
      if (micros === undefined) throw invalid("time", "The time must be between the years 1 and 9999.");
      if (micros > BigInt(Date.now()) * 1_000n)
        throw invalid(
          "time",
          'The time is in the future. To skip unread records and resume at the end of the topic, use "latest".',
        );
      // The log's timestamps are in milliseconds. Rounding down skips nothing that was accepted at or after the time.
      return { kind: "TIME", since: Math.max(0, Number(micros / 1_000n)) };
    }
    case "explicit":
      return { kind: "EXPLICIT", offsets: target.value.offsets };
    case undefined:
      throw invalid("target", `A target is required. Beside "name", add ${listChoices("target")}.`);
  }
}

async function toTarget(
  at: RequestedTarget,
  admin: Admin,
  topic: string,
  partitions: readonly number[],
): Promise<Target> {
  if (typeof at === "string") return { kind: at };
  if (at.kind === "EXPLICIT") return at;
  const offsets = partitions.map(
    async (partition) => [partition, await admin.offsetAt({ topic, partition }, at.since)] as const,
  );
  return { kind: "TIME", offsets: new Map(await Promise.all(offsets)) };
}

/** The outcome for the audit entry. */
function summarise(seeks: readonly Seek[]): Readonly<Record<string, unknown>> {
  const total = { skipped: 0n, repeated: 0n, lost: 0n };
  for (const seek of seeks) {
    const { skipped, repeated } = distanceOf(seek);
    total.skipped += skipped;
    total.repeated += repeated;
    total.lost += countLost(seek);
  }
  return {
    offsets: Object.fromEntries(seeks.map(({ partition, to }) => [partition, String(to)])),
    skipped: String(total.skipped),
    repeated: String(total.repeated),
    ...(total.lost > 0n && { lost: String(total.lost) }),
  };
}

function noCheckpoints(group: string): ConnectError {
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "NO_CHECKPOINTS",
    message: `The group ${group} has no checkpoints. Choose another target.`,
  });
}

function cannotInspect(group: string, error: EventLogError): ConnectError {
  const message = `Could not inspect the group ${group}, so nothing was done. ${error.message}.`;
  return toConnectError(
    { code: Code.Unavailable, reason: "KAFKA_UNAVAILABLE", message, retryAfterMs: 1_000 },
    error,
  );
}

function restartFailed(
  { step, group }: Restart,
  { reason, error }: NonNullable<Restart["failure"]>,
): ConnectError {
  const isUnavailable = reason === "KAFKA_UNAVAILABLE";
  return toConnectError({
    code: isUnavailable ? Code.Unavailable : Code.FailedPrecondition,
    reason,
    message:
      `The restart of ${group} failed at the step ${step}: ${error}. The group is stopped. ` +
      "Fix the cause and restart it again, or call StartConsumer (weir consumers start) to continue at the current offsets.",
    metadata: { restart_step: step },
    ...(isUnavailable && { retryAfterMs: 1_000 }),
  });
}
