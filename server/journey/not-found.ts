import { Code, type ConnectError } from "@connectrpc/connect";
import { formatEventName } from "#core/event-name.ts";
import { quote } from "#core/violations.ts";
import { isDifferentLog } from "#postgres/persist/claims.ts";
import { countUnread, firstMonth } from "#postgres/journey/facts.ts";
import { type ConsumedPartition } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { toConnectError } from "../rpc/errors.ts";
import { type Facts, otherTimes, placeText, type Sought } from "./facts.ts";
import { type LogAnswer, type LogLook, type Ranges } from "./log-lookup.ts";
import { type InReadTurn } from "../search/reads.ts";

/** The results of a lookup that did not find the event. */
export interface Vain {
  readonly sought: Sought;
  readonly facts: Facts;
  /** The group's progress by partition. */
  readonly passed: ReadonlyMap<number, ConsumedPartition>;
  /** What Kafka has at the requested position. */
  readonly onLog: LogAnswer | undefined;
  readonly look: LogLook;
}

/** Builds the error for an event that was not found, with hints about where it might be. */
export async function notFound(
  {
    database,
    inReadTurn,
    group,
  }: { readonly database: Database; readonly inReadTurn: InReadTurn; readonly group: string },
  { sought, facts, passed, onLog, look }: Vain,
  signal: AbortSignal,
): Promise<ConnectError> {
  const name = quote(formatEventName(sought.source, sought.id));
  if (sought.position !== undefined && onLog?.isPassing === true)
    return toConnectError({
      code: Code.Unavailable,
      reason: "KAFKA_UNAVAILABLE",
      message: `The database has no trace of ${name}, and the record at ${placeText(sought.position)} could not be read: ${onLog.why}. Retry later.`,
      retryAfterMs: 1_000,
    });
  const ranges = await look.ranges();
  const [month, unread] = await inReadTurn({ method: "journey", signal }, async () => [
    await firstMonth(database, signal),
    await countUnread(database, group, signal),
  ]);
  const waiting = ranges && inFlight(ranges, passed);
  const others = otherTimes(facts, sought.time).length;
  const told = [
    `Event ${name}${sought.time === undefined ? "" : " with this time"} was not found among stored events or dead letters.`,
    ...(others > 0 ? [`Events with this name and a different time: ${others}.`] : []),
    ...(sought.position === undefined ? [] : [atPosition(sought.position, onLog, ranges)]),
    waiting === undefined
      ? `The consumer lag is unknown: ${ranges === undefined ? "Kafka did not return the log end offsets" : "the consumer group has no checkpoint for some partitions"}.`
      : waiting === 0n
        ? "All records in the topic have been consumed."
        : `${waiting} records have not been consumed yet, and the event may be one of them. Retry later, or pass the position from its receipt.`,
    ...(unread === 0n
      ? []
      : [
          `${unread} records were skipped without being read (the consumer group was restarted, or Kafka deleted them first), and the event may be one of them. Pass the position from its receipt to check.`,
        ]),
    ...(month === undefined ? [] : [`Events are retained from ${month} onwards.`]),
  ];
  return toConnectError({
    code: Code.NotFound,
    reason: "EVENT_NOT_FOUND",
    message: told.join(" "),
    metadata: {
      ...(waiting !== undefined && { in_flight: String(waiting) }),
      ...(unread > 0n && { passed_over: String(unread) }),
      ...(month !== undefined && { kept_since: month }),
      ...(others > 0 && { other_times: String(others) }),
    },
  });
}

/**
 * Counts unconsumed records. Returns undefined if a non-empty partition has no checkpoint, because its progress is
 * unknown.
 */
function inFlight(ranges: Ranges, passed: Vain["passed"]): bigint | undefined {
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
  position: NonNullable<Sought["position"]>,
  onLog: LogAnswer | undefined,
  ranges: Ranges | undefined,
): string {
  const place = placeText(position);
  if (onLog?.why !== undefined) return `The record at ${place} could not be read: ${onLog.why}.`;
  const range = ranges?.get(position.partition);
  const holds =
    range && ` The partition's log start offset is ${range.start} and its log end offset is ${range.end}.`;
  return `There is no record at ${place}.${holds ?? ""}`;
}
