import { Code, type ConnectError } from "@connectrpc/connect";
import { formatEventName } from "#core/event-name.ts";
import { quote } from "#core/violations.ts";
import { isDifferentLog } from "#postgres/persist/claims.ts";
import { countUnread, firstMonth } from "#postgres/journey/facts.ts";
import { type Passed } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { toConnectError } from "../rpc/errors.ts";
import { type Facts, otherTimes, placeText, type Sought } from "./facts.ts";
import { type LogAnswer, type LogLook, type Ranges } from "./log-lookup.ts";
import { type InReadTurn } from "../search/reads.ts";

/** What was looked at in vain. */
export interface Vain {
  readonly sought: Sought;
  readonly facts: Facts;
  /** How far the group has come, by partition. */
  readonly passed: ReadonlyMap<number, Passed>;
  /** What the log has at the position. */
  readonly onLog: LogAnswer | undefined;
  readonly look: LogLook;
}

/** The error of an event of which nothing was seen, with what is known beside that. */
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
      message: `The store has seen nothing of ${name}, and whether the log has it at ${placeText(sought.position)} cannot be found out: ${onLog.why}. Try again.`,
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
    `Nothing has been seen of ${name}${sought.time === undefined ? "" : " with this time"}: it is not stored, and no dead letter has its name.`,
    ...(others > 0 ? [`Events of this name at other times: ${others}.`] : []),
    ...(sought.position === undefined ? [] : [atPosition(sought.position, onLog, ranges)]),
    waiting === undefined
      ? `How many records are still to be consumed is not known: ${ranges === undefined ? "Kafka did not say" : "the group has no checkpoint of some partitions"}.`
      : waiting === 0n
        ? "All records of the log have been consumed."
        : `${waiting} records of the log are still to be consumed, and it may be among them: ask again, or with the position of its receipt.`,
    ...(unread === 0n
      ? []
      : [
          `${unread} records were passed over without being read (a restart of the group, or they left the log before): it may be among them, and the position of its receipt tells.`,
        ]),
    ...(month === undefined ? [] : [`Events are kept that occurred since ${month}.`]),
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

/** How many records the log has that were not consumed; undefined where the group may have consumed some without a checkpoint. */
function inFlight(ranges: Ranges, passed: Vain["passed"]): bigint | undefined {
  let sum = 0n;
  for (const [partition, { start, end, topicId }] of ranges) {
    if (start === end) continue;
    const known = passed.get(partition);
    if (known === undefined) return undefined;
    // Of a topic that was made anew nothing was consumed, however far the group had come.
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
  if (onLog?.why !== undefined) return `What stands at ${place} is not known: ${onLog.why}.`;
  const range = ranges?.get(position.partition);
  const holds = range && ` The log holds the offsets from ${range.start} to below ${range.end} there.`;
  return `There is no record at ${place}.${holds ?? ""}`;
}
