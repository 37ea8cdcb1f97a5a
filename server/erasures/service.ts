import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { conditionsOf } from "#core/filter/tree.ts";
import { NONE_UNFINISHED } from "#core/erasures/deliveries.ts";
import { type ErasedItem, type ErasureCounts, MAX_UNCONFIRMED } from "#core/erasures/erasure.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { confirmedRanges } from "#event-log/confirmed-ranges.ts";
import { expiryOf } from "#event-log/expiry.ts";
import { type Admin } from "#event-log/log.ts";
import { countMissing, listIndexLosses } from "#event-store/index.ts";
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
import { hasDeliveringSubscription } from "#postgres/erasures/unfinished.ts";

import { auditOutcome } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readFilterToSave } from "../rpc/fields/filter.ts";
import { readPage, rowTokens } from "../rpc/fields/pages.ts";
import { requireReadable } from "../rpc/fields/saved-filters.ts";
import { failedPrecondition } from "../subscriptions/errors.ts";
import { awaitDeliveries, countUnfinished } from "./deliveries.ts";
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
import { countEvents, countMatchingDeadLetters, type PlanContext } from "./plan.ts";

/** Implements weir.admin.v1.ErasureService. Workers do the erasing. */
export function createErasureService(
  server: PlanContext & AdminContext<"eventsTopic" | "outboxes">,
): ServiceImpl<typeof ErasureService> {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  const { admin } = server.eventLog;
  const { topic } = server.persist;
  const outboxes = [...server.outboxes.databases.keys()];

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
      eventsExpireAt: await expiryOf(admin, server.eventsTopic, now),
      deadLettersExpireAt: await expiryOf(admin, server.deadLettersTopic, now),
    };
  }

  async function start(
    erasure: Planned & Partial<Pick<ErasureRow, "filter" | "endOffsets" | "phase" | "scan">>,
    items: readonly ErasedItem[],
    context: HandlerContext,
  ) {
    context.signal.throwIfAborted();
    const row = await startErasure(database, { ...erasure, outboxes }, items);
    auditOutcome(context, { erasure: formatErasureName(row.id) });
    return toErasureMessage(row);
  }

  async function startByFilter(request: StartErasureRequest, context: HandlerContext) {
    const { filter, saved } = readStart(request);
    const { query, ranges, events, examples } = await withPermit(context, async (signal) => {
      await requireReadable(database, saved);
      const now = Date.now();
      const logRanges = await confirmedRanges(admin, topic);
      const sought = { filter, now, topic, ends: endsOf(logRanges) };
      return { query: sought, ranges: logRanges, ...(await countEvents(server, sought, signal)) };
    });
    if (request.dryRun !== false)
      return withPermit(context, async (signal) => {
        const counts = {
          events,
          ...(await countMatchingDeadLetters(server, query, signal)),
          ...(await countUnreachable(ranges, signal)),
        };
        const unfinished = await countUnfinished(server, query, events, signal);
        const planned = await plan(request.reason, query.now, counts, context);
        return { erasure: toDryRunMessage(planned, unfinished), examples };
      });
    confirmCount(events, request.expectedCount);
    if (request.cancelDeliveries !== true) await awaitDeliveries(server, query, events, context);
    return withPermit(context, async () => {
      const planned = await plan(request.reason, query.now, {}, context);
      const erasure = { ...planned, filter: saved, endOffsets: toEndOffsets(ranges) };
      return { erasure: await start(erasure, [], context), examples };
    });
  }

  /** Reading every event can take hours, so a worker does even the counting. */
  function startByText(request: StartErasureRequest, context: HandlerContext) {
    const containing = readContaining(request);
    const { reason, dryRun: isDryRun = true, expectedCount } = request;
    return withPermit(context, async (signal) => {
      await requireReadable(database, containing.filter);
      const now = Date.now();
      const ranges = await confirmedRanges(admin, topic);
      const counted = isDryRun ? await countUnreachable(ranges, signal) : {};
      const expected = expectedCount !== undefined && { expectedCount: Number(expectedCount) };
      const checksDeliveries =
        !isDryRun && request.cancelDeliveries !== true && (await hasDeliveringSubscription(database, signal));
      const unfinished = isDryRun || checksDeliveries ? NONE_UNFINISHED : undefined;
      const erasure = {
        ...(await plan(reason, now, {}, context)),
        filter: JSON.stringify(containing),
        endOffsets: toEndOffsets(ranges),
        phase: checksDeliveries ? "STORING" : "EVENTS",
        scan: { isDryRun, ...expected, isCounting: true, counted, unfinished, examples: [] },
      } as const;
      return { erasure: await start(erasure, [], context) };
    });
  }

  async function countUnreachable(ranges: LogRanges, signal: AbortSignal): Promise<ErasureCounts> {
    const notStored = await countNotStored(database, server.persist, ranges, endsOf(ranges));
    return {
      detachedPartitions: (await server.storeOn(server.readDatabase).usage(signal)).detached.count,
      skippedRecords: notStored.skippedRecords,
      unstoredRecords: notStored.unstoredRecords + countMissing(await listIndexLosses(database.pool)),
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
      return request.containing === undefined
        ? startByFilter(request, context)
        : startByText(request, context);
    },

    async getErasure({ name }, context) {
      const id = valueOf(parseErasureName(name));
      return { erasure: toErasureMessage(await withPermit(context, (signal) => find(id, signal))) };
    },

    async listErasures(request, context) {
      const { after, limit, toPage } = readPage(request, rowTokens("erasures"));
      const rows = await withPermit(context, (signal) =>
        listErasures(database, { before: after?.id, limit }, signal),
      );
      const { items, nextPageToken } = toPage(rows, ({ id }) => ({ id }));
      return { erasures: items.map(toErasureMessage), nextPageToken };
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
      const tokens = rowTokens("erased items");
      const { after, size } = readPage(request, tokens);
      const { items, next } = await withPermit(context, (signal) =>
        listItems(database, { after: after?.id ?? 0n, limit: size }, signal),
      );
      return { items: items.map(toItemMessage), nextPageToken: next ? tokens.encode({ id: next }) : "" };
    },

    applyErasedItems(request, context) {
      const fields = createRequestFields();
      checkText("reason", request.reason, fields);
      const items = readItems(request.items, fields);
      fields.throwIfInvalid();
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

type LogRanges = Awaited<ReturnType<Admin["logRanges"]>>;

function endsOf(ranges: LogRanges): LogOffsets {
  return new Map(Array.from(ranges, ([partition, { end }]) => [partition, end]));
}

/** @throws ConnectError listing every violation in the request. */
function readStart({ filter: text, reason }: StartErasureRequest) {
  const fields = createRequestFields();
  checkText("reason", reason, fields);
  const { filter, saved } = valueOf(readFilterToSave(text));
  if (filter === undefined)
    fields.add(
      "filter",
      "INVALID_FILTER",
      "An erasure needs a filter. An empty one would match every event.",
    );
  else if (conditionsOf(filter).some(({ kind }) => kind === "text"))
    fields.add(
      "filter",
      "INVALID_FILTER",
      "A word or phrase without a field cannot select events for erasure, because it also finds other people's data: " +
        'ann@example.com finds jo.ann@example.com. Name the field, as in data.email = "ann@example.com", or erase by text ' +
        "with --containing (Containing in the console, containing.text in the API).",
    );
  fields.throwIfInvalid();
  return { filter: filter!, saved };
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
