import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { type ErasedItem, type ErasureCounts, MAX_UNCONFIRMED } from "#core/erasures/erasure.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";
import { decodePageToken, encodePageToken } from "#core/search/page-token.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { createViolationCollector } from "#core/violations.ts";
import { expiryOf } from "#event-log/expiry.ts";
import { type Topic } from "#event-log/topics.ts";
import { type ErasureService, type StartErasureRequest } from "#gen/weir/admin/v1/erasure_pb.ts";
import {
  cancelErasure,
  type ErasureRow,
  getErasure,
  listErasures,
  startErasure,
  toEndOffsets,
} from "#postgres/erasures/erasures.ts";
import { listItems } from "#postgres/erasures/list.ts";
import { countNotStored } from "#postgres/erasures/storing.ts";

import { auditKey } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { throwIfInvalid, toConnectError, valueOf } from "../rpc/errors.ts";
import { readFilter } from "../rpc/fields/filter.ts";
import { readPageSize } from "../rpc/fields/page-size.ts";
import { failedPrecondition } from "../subscriptions/errors.ts";
import {
  checkText,
  formatErasureName,
  parseErasureName,
  type Planned,
  readContaining,
  readItems,
  toDryRunMessage,
  toErasureMessage,
  toItemMessage,
} from "./mappers.ts";
import { countEvents, countMatchingDeadLetters, type PlanOptions } from "./plan.ts";

/** Options for {@link createErasureService}. */
export interface ErasureServiceOptions extends PlanOptions {
  readonly events: Topic;
  /** The ids of the outboxes. */
  readonly outboxes: readonly string[];
  readonly withPermit: AdminLimiter;
}

/** Implements weir.admin.v1.ErasureService. Workers do the erasing. */
export function createErasureService(options: ErasureServiceOptions): ServiceImpl<typeof ErasureService> {
  const { database, admin, topic, withPermit } = options;

  async function plan(
    reason: string,
    now: number,
    counts: ErasureCounts,
    context: HandlerContext,
  ): Promise<Planned> {
    return {
      reason,
      counts,
      startedBy: callerOf(context).principal,
      startedAt: toMicrosWithin(now),
      eventsExpireAt: await expiryOf(admin, options.events, now),
      deadLettersExpireAt: await expiryOf(admin, options.letters, now),
    };
  }

  async function start(
    erasure: Planned & Partial<Pick<ErasureRow, "filter" | "endOffsets" | "phase" | "scan">>,
    items: readonly ErasedItem[],
    context: HandlerContext,
  ) {
    context.signal.throwIfAborted();
    const row = await startErasure(database, { ...erasure, outboxes: [...options.outboxes] }, items);
    context.values.get(auditKey)!.outcome = { erasure: formatErasureName(row.id) };
    return toErasureMessage(row);
  }

  /** Reading every event can take hours, so a worker does even the counting. */
  function startByText(request: StartErasureRequest, context: HandlerContext) {
    const containing = valueOf(readContaining(request));
    const { reason, dryRun: isDryRun = true, expectedCount } = request;
    return withPermit(context, async (signal) => {
      const now = Date.now();
      const ranges = await admin.logRanges(topic);
      const counted = isDryRun ? await countUnreachable(ranges, signal) : {};
      const expected = expectedCount !== undefined && { expectedCount: Number(expectedCount) };
      const erasure = {
        ...(await plan(reason, now, {}, context)),
        filter: JSON.stringify(containing),
        endOffsets: toEndOffsets(ranges),
        phase: "EVENTS",
        scan: { isDryRun, ...expected, isCounting: true, counted, examples: [] },
      } as const;
      return { erasure: await start(erasure, [], context) };
    });
  }

  async function countUnreachable(ranges: LogRanges, signal: AbortSignal): Promise<ErasureCounts> {
    return {
      detachedPartitions: (await options.store.usage(signal)).detached.count,
      ...(await countNotStored(database, options, ranges, endsOf(ranges))),
    };
  }

  async function find(id: bigint, signal?: AbortSignal): Promise<ErasureRow> {
    const row = await getErasure(database, id, signal);
    if (row !== undefined) return row;
    const message = "There is no such erasure. ListErasures shows those that exist.";
    throw toConnectError({ code: Code.NotFound, reason: "ERASURE_NOT_FOUND", message });
  }

  return {
    startErasure(request, context) {
      if (request.containing !== undefined) return startByText(request, context);
      const filter = readStart(request);
      return withPermit(context, async (signal) => {
        const now = Date.now();
        const ranges = await admin.logRanges(topic);
        const query = { filter, now, topic, ends: endsOf(ranges) };
        const { events, examples } = await countEvents(options, query, signal);
        if (request.dryRun === false) {
          confirmCount(events, request.expectedCount);
          const planned = await plan(request.reason, now, {}, context);
          const erasure = { ...planned, filter: request.filter, endOffsets: toEndOffsets(ranges) };
          return { erasure: await start(erasure, [], context), examples };
        }
        const counts = {
          events,
          ...(await countMatchingDeadLetters(options, query, signal)),
          ...(await countUnreachable(ranges, signal)),
        };
        return { erasure: toDryRunMessage(await plan(request.reason, now, counts, context)), examples };
      });
    },

    async getErasure({ name }, context) {
      const id = valueOf(parseErasureName(name));
      return { erasure: toErasureMessage(await withPermit(context, (signal) => find(id, signal))) };
    },

    async listErasures(request, context) {
      const { id: before, size, tokenAt } = readPage(request, "erasures");
      const rows = await withPermit(context, (signal) =>
        listErasures(database, { before, limit: size + 1 }, signal),
      );
      const page = rows.slice(0, size);
      return {
        erasures: page.map(toErasureMessage),
        nextPageToken: tokenAt(rows.length > size ? page.at(-1)!.id : undefined),
      };
    },

    async cancelErasure({ name }, context) {
      const id = valueOf(parseErasureName(name));
      const row = await withPermit(context, async () => {
        await cancelErasure(database, id);
        return find(id);
      });
      if (row.state === "COMPLETED")
        throw failedPrecondition("ERASURE_ENDED", "The erasure has already completed.");
      return { erasure: toErasureMessage(row) };
    },

    async listErasedItems(request, context) {
      const { id: after = 0n, size: limit, tokenAt } = readPage(request, "erased items");
      const { items, next } = await withPermit(context, (signal) =>
        listItems(database, { after, limit }, signal),
      );
      return { items: items.map(toItemMessage), nextPageToken: tokenAt(next) };
    },

    applyErasedItems(request, context) {
      const violations = createViolationCollector();
      checkText("reason", request.reason, violations);
      const items = readItems(request.items, violations);
      valueOf(violations.result(() => undefined));
      const events = items.filter(({ name }) => name.startsWith("events/")).length;
      return withPermit(context, async () => {
        const planned = await plan(request.reason, Date.now(), { events }, context);
        if (request.dryRun === false) return { erasure: await start(planned, items, context) };
        return {
          erasure: toDryRunMessage({ ...planned, counts: { events, deadLetters: items.length - events } }),
        };
      });
    },
  };
}

type LogRanges = Awaited<ReturnType<PlanOptions["admin"]["logRanges"]>>;

function endsOf(ranges: LogRanges): LogOffsets {
  return new Map(Array.from(ranges, ([partition, { end }]) => [partition, end]));
}

/** @throws ConnectError listing every violation in the request. */
function readStart({ filter: text, reason }: StartErasureRequest) {
  const violations = createViolationCollector();
  checkText("reason", reason, violations);
  const { filter } = valueOf(readFilter(text));
  if (filter === undefined)
    violations.add(
      "filter",
      "INVALID_FILTER",
      "An erasure needs a filter. An empty one would match every event.",
    );
  return valueOf(violations.result(() => filter!));
}

function confirmCount(actual: number, expected: bigint | undefined): void {
  if (expected === undefined ? actual <= MAX_UNCONFIRMED : expected === BigInt(actual)) return;
  const advice =
    expected === undefined
      ? `That is more than ${MAX_UNCONFIRMED}, so confirm it by setting expected_count to this number.`
      : `expected_count is ${expected}. If matching events keep arriving, limit receive_time in the filter.`;
  throw toConnectError({
    code: Code.FailedPrecondition,
    reason: "ERASURE_COUNT_MISMATCH",
    message: `Nothing was erased. The number of matching events is ${actual}. ${advice}`,
    metadata: { actual: String(actual) },
  });
}

function readPage(
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
  order: string,
) {
  const size = readPageSize(pageSize);
  throwIfInvalid(size.violations);
  const query = { filter: "", order };
  return {
    size: size.value,
    id: pageToken === "" ? undefined : valueOf(decodePageToken(pageToken, query)).offset,
    tokenAt: (offset: bigint | undefined): string =>
      offset === undefined ? "" : encodePageToken({ time: 0n, partition: 0, offset }, query),
  };
}
