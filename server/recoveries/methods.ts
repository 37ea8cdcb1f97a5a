import { create } from "@bufbuild/protobuf";
import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { decodePageToken, encodePageToken } from "#core/search/page-token.ts";
import {
  type ChildName,
  formatChildName,
  formatSubscriptionName,
  parseChildName,
  parseSubscriptionName,
} from "#core/subscriptions/name.ts";
import { createViolationCollector } from "#core/violations.ts";
import { type EventWriter } from "#core/store/writer.ts";
import {
  type DeliveryService,
  type Recovery,
  RecoveryMode,
  RecoverySchema,
  RecoveryState,
  type StartRecoveryRequest,
} from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { addToCounts, type PlanCursor, planPage, type PlanPage } from "#postgres/recoveries/plan.ts";
import {
  cancelRecovery,
  getRecovery,
  listRecoveries,
  type RecoveryRange,
  type RecoveryView,
  startRecovery,
} from "#postgres/recoveries/store.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";
import { lockSubscription } from "#postgres/subscriptions/store.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { throwIfInvalid, toConnectError, valueOf } from "../rpc/errors.ts";
import { fromMicros, fromOptionalMicros } from "../rpc/mappers.ts";
import { readPageSize } from "../rpc/page-size.ts";
import { readTimeRange } from "../rpc/time-range.ts";
import { failedPrecondition, found } from "../subscriptions/errors.ts";

type Methods = "startRecovery" | "getRecovery" | "listRecoveries" | "cancelRecovery";

/** A dry run stops after this long, or after half the time left until the call's deadline. */
const MAX_DRY_RUN_MS = 10_000;

/** The methods of DeliveryService for recoveries. */
export function createRecoveryMethods(
  database: Database,
  store: EventWriter<Tx>,
  withPermit: AdminLimiter,
): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  async function find(name: ChildName, signal?: AbortSignal): Promise<RecoveryView> {
    const recovery = await getRecovery(database, name, signal);
    if (recovery !== undefined) return recovery;
    const message = "There is no such recovery. ListRecoveries shows those that exist.";
    throw toConnectError({ code: Code.NotFound, reason: "RECOVERY_NOT_FOUND", message });
  }

  async function dryRun(id: string, range: RecoveryRange, context: HandlerContext) {
    const { signal } = context;
    const endsAt = performance.now() + Math.min(MAX_DRY_RUN_MS, (context.timeoutMs() ?? Infinity) / 2);
    const subscription = found(await findSubscription(database, id, signal), id);
    let counts = { retried: 0n, replayed: 0n, created: 0n, mayRepeat: 0n };
    let cursor: PlanCursor | undefined = null;
    do {
      signal.throwIfAborted();
      const from: PlanCursor = cursor;
      const page: PlanPage = await transaction(database, (tx) =>
        planPage(tx, store, subscription, range, from),
      );
      counts = addToCounts(counts, page.items);
      cursor = page.next;
    } while (cursor !== undefined && performance.now() < endsAt);
    const startedBy = callerOf(context).principal;
    return {
      recovery: {
        ...toRangeFields(id, range),
        state: RecoveryState.COMPLETED,
        dryRun: true,
        counts,
        startedBy,
      },
      truncated: cursor !== undefined,
    };
  }

  async function start(id: string, range: RecoveryRange, context: HandlerContext): Promise<Recovery> {
    const { recovery, isNew } = await transaction(database, async (tx) =>
      startRecovery(found(await lockSubscription(tx, id), id), range, callerOf(context).principal),
    );
    const message = toRecoveryMessage(recovery);
    if (isNew) return message;
    throw failedPrecondition("RECOVERY_OPEN", `${message.name} is still running. Wait for it, or cancel it.`);
  }

  return {
    startRecovery(request, context) {
      requireScope(context, "events.read");
      const { id, range } = readStart(request);
      return withPermit(context.signal, async () =>
        request.dryRun === false ? { recovery: await start(id, range, context) } : dryRun(id, range, context),
      );
    },

    async getRecovery({ name }, { signal }) {
      const parsed = valueOf(parseChildName("recoveries", name));
      return { recovery: toRecoveryMessage(await withPermit(signal, () => find(parsed, signal))) };
    },

    async listRecoveries({ parent, pageSize, pageToken }, { signal }) {
      const size = readPageSize(pageSize);
      throwIfInvalid(size.violations);
      const isAll = parent === "" || parent === "subscriptions/-";
      const id = isAll ? undefined : valueOf(parseSubscriptionName(parent, "parent"));
      const tokenQuery = { filter: id ?? "", order: "recoveries" };
      const before = pageToken === "" ? undefined : valueOf(decodePageToken(pageToken, tokenQuery)).offset;
      const rows = await withPermit(signal, async () => {
        const subscription =
          id === undefined ? undefined : found(await findSubscription(database, id, signal), id).key;
        return listRecoveries(database, { subscription, before, limit: size.value + 1 }, signal);
      });
      const page = rows.slice(0, size.value);
      const last = rows.length > page.length ? page.at(-1) : undefined;
      return {
        recoveries: page.map(toRecoveryMessage),
        nextPageToken: last ? encodePageToken({ time: 0n, partition: 0, offset: last.id }, tokenQuery) : "",
      };
    },

    async cancelRecovery({ name }, { signal }) {
      const parsed = valueOf(parseChildName("recoveries", name));
      const recovery = await withPermit(signal, async () => {
        await cancelRecovery(database, (await find(parsed, signal)).id);
        return find(parsed);
      });
      if (recovery.state === "COMPLETED")
        throw failedPrecondition("RECOVERY_ENDED", "The recovery has already completed.");
      return { recovery: toRecoveryMessage(recovery) };
    },
  };
}

/** @throws ConnectError listing every violation in the request. */
function readStart(request: StartRecoveryRequest): { readonly id: string; readonly range: RecoveryRange } {
  const violations = createViolationCollector();
  const invalid = (field: string, description: string): void =>
    violations.add(field, "INVALID_REQUEST", description);
  const id = parseSubscriptionName(request.subscription, "subscription");
  if (!id.ok)
    for (const { field, reason, description } of id.violations) violations.add(field, reason, description);
  const byFailureTime = request.failedSince !== undefined;
  const bounds = { since: request.failedSince ?? request.since, until: request.until };
  const { since, until } = readTimeRange(bounds, violations, byFailureTime ? "failed_since" : "since");
  if (bounds.since === undefined)
    invalid("since", "Set since to the earliest event time to recover, or set failed_since.");
  if (byFailureTime && request.since !== undefined)
    invalid("failed_since", "Set either since or failed_since, not both.");
  const mode = (["FAILED", "MISSING", "ALL"] as const).find((each) => RecoveryMode[each] === request.mode);
  if (mode === undefined)
    invalid("mode", "Use RECOVERY_MODE_FAILED, RECOVERY_MODE_MISSING or RECOVERY_MODE_ALL.");
  else if (byFailureTime && mode !== "FAILED")
    invalid("failed_since", "Only RECOVERY_MODE_FAILED selects by the time of failure. Set since instead.");
  return valueOf(
    violations.result(() => ({
      id: valueOf(id),
      range: { mode: mode!, since: since!, until: until ?? null, byFailureTime },
    })),
  );
}

function toRangeFields(subscriptionId: string, { mode, since, until, byFailureTime }: RecoveryRange) {
  return {
    subscription: formatSubscriptionName(subscriptionId),
    mode: RecoveryMode[mode],
    ...(byFailureTime ? { failedSince: fromMicros(since) } : { since: fromMicros(since) }),
    until: fromOptionalMicros(until),
  };
}

function toRecoveryMessage(recovery: RecoveryView): Recovery {
  const { id, subscriptionId, retried, replayed, created, mayRepeat, startedBy } = recovery;
  return create(RecoverySchema, {
    ...toRangeFields(subscriptionId, recovery),
    name: formatChildName("recoveries", subscriptionId, id),
    state: RecoveryState[recovery.state],
    counts: { retried, replayed, created, mayRepeat },
    startedBy,
    startTime: fromMicros(recovery.startedAt),
    updateTime: fromMicros(recovery.updatedAt),
    endTime: fromOptionalMicros(recovery.endedAt),
    error: recovery.error ?? "",
  });
}
