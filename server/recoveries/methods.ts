import { create } from "@bufbuild/protobuf";
import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { describeStall } from "#core/stalled-job.ts";
import { formatChildName, formatSubscriptionName, ownerOf } from "#core/subscriptions/name.ts";
import { type EventStore } from "#core/store/store.ts";
import { confirmedRanges } from "#event-log/confirmed-ranges.ts";
import { EventLogError } from "#event-log/errors.ts";
import {
  type DeliveryService,
  type Recovery,
  RecoveryMode,
  RecoverySchema,
  RecoveryState,
} from "#gen/weir/v1/delivery_pb.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { orm } from "#postgres/db/orm.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { readHistoryId } from "#postgres/log/history.ts";
import { readPurgedUntil } from "#postgres/recoveries/purges.ts";
import {
  cancelRecovery,
  getRecovery,
  hasRunningRecovery,
  listRecoveries,
  type RecoveryRange,
  type RecoveryView,
  type Snapshot,
  startRecovery,
} from "#postgres/recoveries/store.ts";
import { type LogEnds } from "#postgres/schema/tables/recoveries.ts";
import { readCutoff } from "#postgres/subscriptions/cancellations.ts";
import { hasWaitingRetries, type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";
import { type ChildRef, type Restriction } from "#postgres/subscriptions/restriction.ts";
import { lockSubscription } from "#postgres/subscriptions/store.ts";
import { wakeQueues } from "#postgres/subscriptions/wakeups.ts";
import { auditOutcome } from "../audit/interceptor.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { toSelectionMessage } from "../deliveries/selection.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { encrypted, readPage, rowTokens } from "../rpc/fields/pages.ts";
import { requireReadable } from "../rpc/fields/saved-filters.ts";
import { fromMicros, fromOptionalMicros } from "../rpc/mappers.ts";
import { failedPrecondition, found, requireDeliveries } from "../subscriptions/errors.ts";
import { readChildName, readParents } from "../subscriptions/names.ts";
import { formatTime } from "../status/problem.ts";
import { tenantLimitReached } from "../tenants/limiter.ts";
import { planRecovery } from "./dry-run.ts";
import { decodePlanToken, encodePlanToken } from "./plan-token.ts";
import { EARLIEST, readCancel, readRecover, readRecoverSelected, type RecoveryRequest } from "./requests.ts";
import { resolveRange, warnOfPartialUndo } from "./undo.ts";
import { CATCH_UP_GAP, warnOfCancellation, warnOfWaitingRetries } from "./warnings.ts";

type Methods =
  | "recoverDeliveries"
  | "recoverSelectedDeliveries"
  | "cancelDeliveries"
  | "getRecovery"
  | "listRecoveries"
  | "cancelRecovery";

/** A call that plans or starts a recovery. Its range includes its snapshot. */
interface Call extends RecoveryRequest {
  readonly subscription: SubscriptionRow;
  readonly context: HandlerContext;
}

/** The fields of such a call that do not select deliveries. */
interface Options {
  readonly dryRun?: boolean | undefined;
  readonly planToken: string;
  readonly allowRepeats?: boolean;
}

/** A dry run stops after this long, or after half the time left until the call's deadline. */
const MAX_DRY_RUN_MS = 10_000;
/** It holds one of the few permits that all admin calls share. */
const MAX_TENANT_DRY_RUN_MS = 2_000;

const PACED = "It is slowed down by the limit requests_per_second, and continues by itself.";

/** The methods of DeliveryService for recoveries. */
export function createRecoveryMethods(
  server: AdminContext<"queueDatabase" | "tenantLimits" | "viewerOf" | "persist" | "eventLog">,
  store: EventStore<Tx>,
): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  const { queueDatabase: database, adminLimiter: withPermit, tenantLimits, viewerOf, persist } = server;

  /** A cancellation is urgent, so without these it goes ahead for what is stored, and says so. */
  async function readLogEnds(): Promise<LogEnds | null> {
    try {
      const ranges = [...(await confirmedRanges(server.eventLog.admin, persist.topic))];
      const offsets = ranges.flatMap(([partition, log]) =>
        log.start < log.end ? [[partition, String(log.end)] as const] : [],
      );
      return { ...persist, offsets: Object.fromEntries(offsets) };
    } catch (error) {
      if (error instanceof EventLogError) return null;
      throw error;
    }
  }

  async function find(name: ChildRef, signal?: AbortSignal): Promise<RecoveryView> {
    const recovery = await getRecovery(database, name, signal);
    if (recovery !== undefined) return recovery;
    const message = "There is no such recovery. ListRecoveries shows those that exist.";
    throw toConnectError({ code: Code.NotFound, reason: "RECOVERY_NOT_FOUND", message });
  }

  async function dryRun({ ref, subscription, range, context }: Call) {
    const { signal } = context;
    const isOperator = ref.restriction.tenant === undefined;
    const limitMs = isOperator ? MAX_DRY_RUN_MS : MAX_TENANT_DRY_RUN_MS;
    const endsAt = performance.now() + Math.min(limitMs, (context.timeoutMs() ?? Infinity) / 2);
    const { counts, warnings, truncated } = await planRecovery(database, store, subscription, range, {
      endsAt,
      signal,
    });
    if (!truncated) warnings.unshift(...(await warnOfPartialUndo(database, ref, range, counts.retried)));
    const startedBy = isOperator ? callerOf(context).principal : "";
    return {
      recovery: create(RecoverySchema, {
        ...toRangeFields(ref.id, range),
        state: RecoveryState.COMPLETED,
        dryRun: true,
        counts,
        startedBy,
        warnings,
      }),
      truncated,
    };
  }

  /** Rejects a backfill that may send events again, because retention has removed their deliveries. */
  async function checkRepeats(call: Call) {
    const { subscription, range } = call;
    const purgedUntil = await readPurgedUntil(orm(database.pool), subscription.key);
    if (purgedUntil === null) return;
    const { recovery, truncated } = await dryRun(call);
    if (recovery.counts!.mayRepeat > 0n || (truncated && range.since <= purgedUntil))
      throw failedPrecondition(
        "RECOVERY_MAY_REPEAT",
        `This may send delivered events again, because some deliveries of events that were stored until ${formatTime(purgedUntil)} are no longer kept. Start the range after that time, or accept the repeats with allow_repeats (--allow-repeats).`,
      );
  }

  async function start({ ref, range, context }: Call): Promise<Recovery> {
    const tenant = ownerOf(ref.id);
    const limit = tenant === undefined ? Infinity : (await tenantLimits(tenant, context.signal)).recoveries;
    const started = await transaction(database, async (tx) => {
      const locked = found(await lockSubscription(tx, ref), ref);
      requireDeliveries(locked.subscription);
      return startRecovery(locked, range, callerOf(context).principal, limit);
    });
    if (started === "limit") throw tenantLimitReached("recoveries", limit);
    const message = toRecoveryMessage(started.recovery, ref.restriction);
    if (!started.isNew)
      throw failedPrecondition(
        "RECOVERY_OPEN",
        `${message.name} is still running. Wait for it, or stop it with CancelRecovery (weir deliveries cancel-recovery).`,
      );
    // A cancellation must take back what has been handed to a consumer that is between two calls.
    wakeQueues(database, [started.recovery.subscription]);
    auditOutcome(context, { recovery: message.name });
    return message;
  }

  /** The advice names the console and the CLI, so it is not for tenants, who read it in the portal. */
  async function adviseRetryNow({ ref, subscription, range }: Call): Promise<string[]> {
    const { mode, selection } = range;
    if ((mode !== "FAILED" && mode !== "ALL") || selection || ref.restriction.tenant !== undefined) return [];
    const { key, destination } = subscription;
    if (destination.kind === "follow-up") return [];
    return (await hasWaitingRetries(database, key)) ? [warnOfWaitingRetries(ref.id)] : [];
  }

  /** A plan fixes its time before it reads the log's ends, so that whatever was stored by then is below those. */
  async function takeSnapshot(
    { key }: SubscriptionRow,
    { mode }: RecoveryRange,
    isPlan: boolean,
  ): Promise<Snapshot> {
    const isCancel = mode === "CANCEL";
    return {
      snapshotAt: isPlan ? await databaseTime(database.pool) : null,
      followsRecovery: isPlan && isCancel && (await hasRunningRecovery(database, key)),
      logEnds: isCancel ? await readLogEnds() : null,
    };
  }

  async function planOrStart(call: Call, request: Options) {
    const { ref, range } = call;
    const carryOut = async () => (request.dryRun === false ? { recovery: await start(call) } : dryRun(call));
    if (range.mode !== "CANCEL") {
      if (range.mode === "MISSING" && request.dryRun === false && !request.allowRepeats)
        await checkRepeats(call);
      const warnings = await adviseRetryNow(call);
      const response = await carryOut();
      response.recovery.warnings.push(...warnings);
      return response;
    }
    // Before counting, so that an event that is stored meanwhile is in one of the two.
    const { unstored } = await readCutoff(database.pool, range);
    const response = await carryOut();
    response.recovery.warnings.push(
      ...warnOfCancellation(range, unstored, ref.restriction.tenant === undefined),
    );
    response.recovery.hasUnstoredEvents = unstored > 0n;
    return response;
  }

  function run<Request extends Options>(
    read: (request: Request, context: HandlerContext) => RecoveryRequest,
    request: Request,
    context: HandlerContext,
  ) {
    requireScope(context, "events.read");
    const asked = read(request, context);
    const { ref } = asked;
    const isPlan = request.dryRun !== false;
    return withPermit(context, async () => {
      await requireReadable(database, asked.range.filter);
      const subscription = found(await findSubscription(database, ref, context.signal), ref);
      requireDeliveries(subscription);
      const range = await resolveRange(database, subscription, asked);
      const historyId = range.mode === "CANCEL" ? await readHistoryId(database.pool, persist.topic) : "";
      const planned = { subscription, range, log: persist, historyId, cipher: await viewerOf(context) };
      const snapshot =
        request.planToken === ""
          ? await takeSnapshot(subscription, range, isPlan)
          : decodePlanToken(request.planToken, planned);
      const call = { ref, subscription, range: { ...range, ...snapshot }, context };
      const response = await planOrStart(call, request);
      return { ...response, planToken: isPlan ? encodePlanToken(snapshot, planned) : "" };
    });
  }

  return {
    recoverDeliveries: (request, context) => run(readRecover, request, context),
    recoverSelectedDeliveries: (request, context) => run(readRecoverSelected, request, context),
    cancelDeliveries: (request, context) => run(readCancel, request, context),

    async getRecovery({ name }, context) {
      const ref = readChildName(context, "recoveries", name);
      return {
        recovery: toRecoveryMessage(
          await withPermit(context, (signal) => find(ref, signal)),
          ref.restriction,
        ),
      };
    },

    async listRecoveries({ parent, ...request }, context) {
      const { only, ...set } = valueOf(readParents(context, parent || "subscriptions/-"));
      const tokens = encrypted(rowTokens("recoveries", only?.id ?? set.owner), await viewerOf(context));
      const { after, limit, toPage } = readPage(request, tokens);
      const rows = await withPermit(context, async (signal) => {
        const subscription = only && found(await findSubscription(database, only, signal), only).key;
        return listRecoveries(database, { ...set, subscription, before: after?.id, limit }, signal);
      });
      const { items, nextPageToken } = toPage(rows, ({ id }) => ({ id }));
      return { recoveries: items.map((each) => toRecoveryMessage(each, set.restriction)), nextPageToken };
    },

    async cancelRecovery({ name }, context) {
      const ref = readChildName(context, "recoveries", name);
      const recovery = await withPermit(context, async (signal) => {
        await cancelRecovery(database, (await find(ref, signal)).id);
        return find(ref);
      });
      if (recovery.state === "COMPLETED")
        throw failedPrecondition("RECOVERY_ENDED", "The recovery has already completed.");
      return { recovery: toRecoveryMessage(recovery, ref.restriction) };
    },
  };
}

function toRangeFields(subscriptionId: string, range: RecoveryRange) {
  const { mode, since, until, byFailureTime, filter, selection, undoes } = range;
  const start = (mode === "CANCEL" || selection) && since === EARLIEST ? undefined : fromMicros(since);
  return {
    subscription: formatSubscriptionName(subscriptionId),
    mode: RecoveryMode[mode],
    ...(byFailureTime ? { failedSince: start } : { since: start }),
    filter,
    ...(selection &&
      (Object.keys(selection).length > 0
        ? { selection: toSelectionMessage(selection) }
        : { includeWaiting: true })),
    until: fromOptionalMicros(until),
    cancellation: undoes ? formatChildName("recoveries", subscriptionId, undoes) : "",
    incomplete: mode === "CANCEL" && !range.logEnds,
  };
}

function toRecoveryMessage(recovery: RecoveryView, { tenant }: Restriction): Recovery {
  const { id, subscriptionId, retried, replayed, created, mayRepeat, cancelled, startedBy, error } = recovery;
  const isRunning = recovery.state === "RUNNING";
  const hasUnstoredEvents = isRunning && recovery.unstored > 0n;
  return create(RecoverySchema, {
    ...toRangeFields(subscriptionId, recovery),
    name: formatChildName("recoveries", subscriptionId, id),
    state: RecoveryState[recovery.state],
    counts: { retried, replayed, created, mayRepeat, cancelled },
    startedBy: tenant === undefined ? startedBy : "",
    startTime: fromMicros(recovery.startedAt),
    updateTime: fromMicros(recovery.updatedAt),
    endTime: fromOptionalMicros(recovery.endedAt),
    // The text can come from the database or the event store.
    error: (tenant === undefined ? error : error && "A step failed, and will be retried.") ?? "",
    hasUnstoredEvents,
    catchUp: recovery.isCatchUp,
    warnings: recovery.isCatchUp && recovery.state === "CANCELLED" ? [CATCH_UP_GAP] : [],
    waitingFor: isRunning ? describeWait(recovery, tenant === undefined) : "",
  });
}

function describeWait(recovery: RecoveryView, isOperator: boolean): string {
  const { mustWait, unstored, error } = recovery;
  if (mustWait) return PACED;
  if (unstored > 0n)
    return isOperator
      ? `Earlier events that are not stored yet: ${unstored}. If that number does not fall, see weir status.`
      : "Earlier events are still being processed.";
  const job = { ...recovery, role: "deliver", isLeased: undefined, hasError: Boolean(error) };
  const stall = describeStall(job, Date.now());
  return isOperator ? stall : stall && "The service is busy, and will continue it.";
}
