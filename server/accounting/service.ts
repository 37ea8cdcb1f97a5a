import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type ServiceImpl } from "@connectrpc/connect";

import { describeRule } from "#core/retention/wording.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { EventLogError, ignoreThrottling } from "#event-log/errors.ts";
import { firstTimestamp } from "#event-log/first-timestamp.ts";
import { type Admin } from "#event-log/log.ts";
import { acknowledgeIndexLosses, type IndexLoss, listIndexLosses } from "#event-store/index.ts";
import {
  type AccountingService,
  type AuditLogResponseSchema,
  type GetStorageResponseSchema,
  type IndexLossSchema,
  type LossPeriodSchema,
} from "#gen/weir/admin/v1/accounting_pb.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { deletedUnread, listSeenPartitions } from "#postgres/consumers/log-partitions.ts";
import {
  acknowledgeLossPeriods,
  listLossPeriods,
  type LossPeriod,
} from "#postgres/accounting/loss-periods.ts";
import { acknowledgeSkips } from "#postgres/accounting/unacknowledged-skips.ts";
import { conditionOf } from "#postgres/db/errors.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { acknowledgeRestores } from "#postgres/restores/unacknowledged.ts";
import { countKeptEvents } from "#postgres/retention/kept-events.ts";
import { readExpectedRule } from "#postgres/retention/confirmed-rule.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type AdminContext } from "../context.ts";
import { toConnectError } from "../rpc/errors.ts";
import { fromMicros, fromMillis } from "../rpc/mappers.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { type ReadSource } from "../health/schema-watch.ts";
import { describeCause } from "./describe-loss.ts";
import { checkEmpty } from "./empty-ranges.ts";
import { auditRowGroups } from "./row-groups.ts";

interface AccountingContext extends AdminContext<"readDatabase" | "storeOn" | "compareGroups" | "persist"> {
  readonly schema: ReadSource;
  readonly eventLog: {
    readonly name: string;
    readonly admin: Pick<Admin, "logRanges" | "readFrom" | "hasTopic">;
  };
}

/** Each audit occupies a connection, and concurrent audits return the same result. */
const MAX_AUDITS = 2;

/** Implements weir.admin.v1.AccountingService, which compares the event log with the database, and measures the store. */
export function createAccountingService(server: AccountingContext): ServiceImpl<typeof AccountingService> {
  let running = 0;
  return {
    async *auditLog(_request, { signal }) {
      if (running === MAX_AUDITS) throw capacityReached();
      running += 1;
      try {
        yield* auditLog(server, signal);
      } catch (error) {
        throw toAuditError(error, server);
      } finally {
        running -= 1;
      }
    },
    acknowledgeLoss: (_request, context) =>
      server.adminLimiter(context, async () => {
        const { topic } = server.persist;
        const periods = await acknowledgeLossPeriods(server.adminDatabase, topic);
        const indexLosses = (await acknowledgeIndexLosses(server.adminDatabase.pool)).map(toIndexLossMessage);
        const skippedRecords = await acknowledgeSkips(server.adminDatabase);
        const restore = await acknowledgeRestores(server.adminDatabase);
        const lossPeriods = periods.map((period) => toLossMessage(topic, period));
        return { lossPeriods, indexLosses, skippedRecords, restore };
      }),
    getStorage: (_request, { signal }) =>
      readStorage(server, signal).catch((error: unknown) => {
        throw toReadError(error, server.schema) ?? error;
      }),
  };
}

async function* auditLog(
  {
    readDatabase: database,
    storeOn,
    compareGroups,
    eventLog: { admin },
    persist: { group, topic },
  }: AccountingContext,
  signal: AbortSignal,
): AsyncGenerator<MessageInitShape<typeof AuditLogResponseSchema>> {
  const store = storeOn(database);
  // Read the group's progress first, so that it cannot be ahead of the log end offsets.
  const passed = await readConsumedPartitions(database, { group, topic });
  const seen = await listSeenPartitions(database, topic, signal);
  if (!(await admin.hasTopic(topic))) throw topicMissing(topic);
  const log = await admin.logRanges(topic);
  // A partition that was never read counts too, because its first events may have been lost.
  const isLogGone = (await listCheckpoints(database, group)).some(
    (each) =>
      each.topic === topic &&
      log.has(each.partition) &&
      isDifferentLog(each.logId, log.get(each.partition)?.topicId),
  );
  const periods = await listLossPeriods(database, { topic, isLogGone }, signal);
  const lossPeriods = periods.map((period) => toLossMessage(topic, period));
  const indexLosses = (await listIndexLosses(database.pool)).map(toIndexLossMessage);
  const rowGroups = compareGroups && (await auditRowGroups(database, compareGroups, signal));
  const ofTopic = { group, topic, lossPeriods, indexLosses, ...(rowGroups && { rowGroups }) };
  for (const [partition, { start, end, topicId }] of [...log].toSorted(([a], [b]) => a - b)) {
    const known = passed.get(partition);
    const bounds = { ...ofTopic, partition, logStart: start, logEnd: end };
    if (known === undefined || isDifferentLog(known.logId, topicId)) {
      const deleted =
        known === undefined ? deletedUnread(seen.get(partition), { start, topicId }) : undefined;
      yield { ...bounds, anotherLog: known !== undefined, ...(deleted && { highWater: deleted.from }) };
      continue;
    }
    const { highWater, logSince } = known;
    // If the log was truncated, audit only up to its end.
    const to = highWater < end ? highWater : end;
    let range = { group, topic, partition, from: start, to, logSince };
    let accounts = await accountFor(database, store, range, signal);
    // The log may have deleted records during the audit, and retention may then have deleted their rows.
    while (accounts.unaccounted > 0n) {
      const from = (await admin.logRanges(topic)).get(partition)?.start ?? 0n;
      if (from <= accounts.unaccountedRanges[0]!.from || from > to) break;
      range = { ...range, from };
      accounts = await accountFor(database, store, range, signal);
    }
    const checked = await checkEmpty({ database, admin }, range, accounts, signal);
    const first = await firstTimestamp(admin, range, { from: range.from, end }).catch(ignoreThrottling);
    const period = first !== undefined && first !== Infinity && { startTime: fromMillis(first) };
    yield { ...bounds, logStart: range.from, highWater, ...period, ...accounts, ...checked };
  }
}

function toLossMessage(topic: string, period: LossPeriod): MessageInitShape<typeof LossPeriodSchema> {
  const { since, until, acknowledgedAt, offsets } = period;
  return {
    summary: `${describeCause(topic, period)}.`,
    lostOffsets: [...offsets],
    ...(since !== undefined && { startTime: fromMicros(since) }),
    ...(until !== undefined && { endTime: fromMicros(until) }),
    ...(acknowledgedAt !== undefined && { acknowledgeTime: fromMicros(acknowledgedAt) }),
  };
}

function toIndexLossMessage({ name, missing }: IndexLoss): MessageInitShape<typeof IndexLossSchema> {
  return { index: name, missingEvents: BigInt(missing) };
}

function topicMissing(topic: string): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "KAFKA_UNAVAILABLE",
    message: `The topic ${topic} does not exist. If it was deleted, \`${weirCommand("status")}\` says which events may be lost, and what to do.`,
  });
}

function capacityReached(): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: `This server is already running ${MAX_AUDITS} audits, which is the limit. Retry when one has finished.`,
    metadata: { limit: String(MAX_AUDITS) },
    retryAfterMs: 10_000,
  });
}

function toAuditError(error: unknown, { schema, eventLog }: AccountingContext): unknown {
  if (!(error instanceof EventLogError)) return toReadError(error, schema) ?? error;
  return toConnectError(
    {
      code: Code.Unavailable,
      reason: "KAFKA_UNAVAILABLE",
      message: `${eventLog.name} ${conditionOf(error)}, so the log's offsets cannot be read. Retry later.`,
      retryAfterMs: 1_000,
    },
    error,
  );
}

/** Implements AccountingService/GetStorage. */
async function readStorage(
  { readDatabase: database, storeOn }: AccountingContext,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof GetStorageResponseSchema>> {
  const store = storeOn(database);
  const { bytes, bytesPerEvent, oldestTime, detached } = await store.usage(signal);
  const endHour = Math.floor(Date.now() / HOUR_MS) + 1;
  const lastDay = { firstHour: endHour - 24, endHour, intervalHours: 24 };
  const { histogram } = await store.overview({ ...lastDay, visibility: ALL_EVENTS, values: 1 }, signal);
  const events = histogram.buckets.reduce((sum, { count }) => sum + count, 0);
  const rule = await readExpectedRule(database);
  return {
    retention: rule.age === undefined && rule.short === undefined ? "" : `Weir ${describeRule(rule)}.`,
    bytes: BigInt(bytes),
    // The size of an event is overestimated while the store's statistics lag.
    bytesPerDay: BigInt(Math.min(bytes, Math.round(events * bytesPerEvent))),
    ...(oldestTime !== undefined && { oldestEventTime: fromMicros(oldestTime) }),
    detachedPartitions: detached.count,
    detachedBytes: BigInt(detached.bytes),
    heldEvents: await countKeptEvents(database, signal),
    databaseBytes: await readDatabaseSize(database, signal),
  };
}
