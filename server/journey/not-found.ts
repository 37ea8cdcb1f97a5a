import { Code, type ConnectError } from "@connectrpc/connect";
import { formatEventName } from "#core/event-name.ts";
import { quote } from "#core/violations.ts";
import { type StoredLog } from "#core/store/log.ts";
import { describeIndexLosses, listIndexLosses } from "#event-store/index.ts";
import { isDifferentLog } from "#postgres/consumers/claims.ts";
import { countUnread } from "#postgres/journey/facts.ts";
import { type ConsumedPartition } from "#postgres/accounting/log-audit.ts";
import { countDeletedUnread } from "#postgres/consumers/log-partitions.ts";
import { listLossPeriods, type LossPeriod } from "#postgres/accounting/loss-periods.ts";
import { accountingDeletedUntil } from "#postgres/accounting/retention.ts";
import { type Database } from "#postgres/db/pool.ts";
import { describeAccepted } from "../accounting/describe-loss.ts";
import { toConnectError } from "../rpc/errors.ts";
import { type Facts, otherTimes, describePosition, type JourneyTarget } from "./facts.ts";
import { type RecordLookup, type LogLookup, type Ranges } from "./log-lookup.ts";
import { describeShortExpiry } from "../retention/where.ts";
import { type RunRead } from "../search/reads.ts";

/** The results of a lookup that did not find the event. */
export interface FailedLookup {
  readonly target: JourneyTarget;
  readonly facts: Facts;
  /** The group's progress by partition. */
  readonly passed: ReadonlyMap<number, ConsumedPartition>;
  /** What the log has at the requested position. */
  readonly inLog: RecordLookup | undefined;
  readonly lookup: LogLookup;
  /** The names of the outboxes that could not be searched. */
  readonly unsearched: readonly string[];
}

/** The error for an event that the caller cannot find in the store. It says nothing about other events. */
export function notStored({ name, time }: { readonly name: string; readonly time?: unknown }): ConnectError {
  const which = time === undefined ? "" : " with this time";
  return toConnectError({
    code: Code.NotFound,
    reason: "EVENT_NOT_FOUND",
    message: `Event ${quote(name)}${which} was not found. If it was just accepted, it may not be stored yet. If it is old, it may have expired.`,
  });
}

/** Builds the error for an event that was not found, with hints about where it might be. */
export async function notFound(
  {
    database,
    store,
    runRead,
    group,
    topic,
  }: {
    readonly database: Database;
    readonly store: StoredLog;
    readonly runRead: RunRead;
    readonly group: string;
    readonly topic: string;
  },
  { target, facts, passed, inLog, lookup, unsearched }: FailedLookup,
  signal: AbortSignal,
): Promise<ConnectError> {
  const name = quote(formatEventName(target.source, target.id));
  if (target.position !== undefined && inLog?.isTransient === true)
    return toConnectError({
      code: Code.Unavailable,
      reason: "KAFKA_UNAVAILABLE",
      message: `The database has no trace of ${name}, and the record at ${describePosition(target.position)} could not be read: ${inLog.failure}. Retry later.`,
      retryAfterMs: 1_000,
    });
  const ranges = await lookup.ranges();
  const isLogGone = [...passed].some(
    ([partition, { logId }]) =>
      ranges?.has(partition) && isDifferentLog(logId, ranges.get(partition)!.topicId),
  );
  const [{ hasRemovedEvents, since }, unread, deletedUntil, losses, deleted, indexLosses, shortExpiry] =
    await runRead(
      { method: "journey", share: "operator", signal },
      async () =>
        [
          await store.retained(topic, signal),
          await countUnread(database, group, signal),
          await accountingDeletedUntil(database, topic, signal),
          await listLossPeriods(database, { topic, isLogGone }, signal),
          await countDeletedUnread(database, topic, ranges, signal),
          await listIndexLosses(database.pool),
          await describeShortExpiry(database, target.source, signal),
        ] as const,
    );
  const day = since === undefined ? undefined : new Date(since).toISOString().slice(0, "YYYY-MM-DD".length);
  const waiting = ranges && inFlight(ranges, passed);
  const others = otherTimes(facts, target.time).length;
  const loss = describeLosses(losses, deleted > 0n);
  const sentences = [
    `Event ${name}${target.time === undefined ? "" : " with this time"} was not found among stored events or dead letters.`,
    ...(unsearched.length > 0
      ? [`It may be in an outbox that is unavailable: ${unsearched.join(", ")}.`]
      : []),
    "Check its source and id. If it was recorded in an outbox, check that WEIR_OUTBOXES has that outbox, because Weir knows no others.",
    ...(others > 0 ? [`Events with this name and a different time: ${others}.`] : []),
    ...(target.position === undefined ? [] : [atPosition(target.position, inLog, ranges)]),
    waiting === undefined
      ? `It is unknown how many events are not stored yet: ${ranges === undefined ? "the event log did not return the log end offsets" : "the consumer group has no checkpoint for some partitions"}.`
      : waiting === 0n
        ? loss === undefined && indexLosses.length === 0 && "All records in the topic have been consumed."
        : `${waiting === 1n ? "1 record has" : `${waiting} records have`} not been consumed yet, and ${mayBeAmong(waiting)}. Retry later, or pass the position from its receipt.`,
    loss,
    indexLosses.length > 0 && `${describeIndexLosses(indexLosses).message} This event may be lost too.`,
    ...(unread === 0n
      ? []
      : [
          `${unread === 1n ? "1 record was" : `${unread} records were`} skipped without being read (because of a restart of the consumer group, or the event log's retention), and ${mayBeAmong(unread)}. Pass the position from its receipt to check.`,
        ]),
    shortExpiry,
    ...(hasRemovedEvents && day !== undefined
      ? [`It may have expired: retention has removed events, and the earliest day that is kept is ${day}.`]
      : []),
    ...(deletedUntil === undefined
      ? []
      : [`Retention has removed resolved dead letters or skips from ${deletedUntil} and earlier.`]),
  ];
  return toConnectError({
    code: Code.NotFound,
    reason: "EVENT_NOT_FOUND",
    message: sentences.filter(Boolean).join(" "),
    metadata: {
      ...(waiting !== undefined && { in_flight: String(waiting) }),
      ...(unread > 0n && { passed_over: String(unread) }),
      ...(day !== undefined && { kept_since: day.slice(0, "YYYY-MM".length), kept_since_day: day }),
      ...(others > 0 && { other_times: String(others) }),
    },
  });
}

/** An acknowledged period counts too, because its producers may not have sent everything again. */
function describeLosses(periods: readonly LossPeriod[], hasDeletedUnread: boolean): string | undefined {
  if (hasDeletedUnread)
    return "It may have been lost: the event log has deleted records that were not stored.";
  const latest = periods.at(-1);
  if (latest === undefined) return undefined;
  const earlier = periods.length > 1 ? ", or in an earlier period that `weir audit` lists" : "";
  return `It may have been lost from the event log, if it was ${describeAccepted(latest)}${earlier}.`;
}

function mayBeAmong(records: bigint): string {
  return records === 1n ? "it may be the event" : "the event may be one of them";
}

/**
 * Counts unconsumed records. Returns undefined if a non-empty partition has no checkpoint, because its progress is
 * unknown.
 */
function inFlight(ranges: Ranges, passed: FailedLookup["passed"]): bigint | undefined {
  let sum = 0n;
  for (const [partition, { start, end, topicId }] of ranges) {
    if (start === end) continue;
    const known = passed.get(partition);
    if (known === undefined) return undefined;
    // If the topic was recreated, the checkpoint belongs to the old topic and nothing has been consumed.
    const at = isDifferentLog(known.logId, topicId) ? start : known.highWater;
    const from = at > start ? at : start;
    if (end > from) sum += end - from;
  }
  return sum;
}

function atPosition(
  position: NonNullable<JourneyTarget["position"]>,
  inLog: RecordLookup | undefined,
  ranges: Ranges | undefined,
): string {
  const where = describePosition(position);
  if (inLog?.failure !== undefined) return `The record at ${where} could not be read: ${inLog.failure}.`;
  const range = ranges?.get(position.partition);
  const rangeHint =
    range && ` The partition's log start offset is ${range.start} and its log end offset is ${range.end}.`;
  return `There is no record at ${where}.${rangeHint ?? ""}`;
}
