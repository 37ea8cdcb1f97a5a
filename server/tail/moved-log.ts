import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type StoredLog } from "#core/store/log.ts";
import { type TailPosition } from "#core/tail/cursor.ts";

import { type CatchUpOptions, createCatchUp } from "./catch-up.ts";
import { createCursorOf } from "./cursors.ts";
import { cursorExpired } from "./errors.ts";
import { type TailMessage, tailMessages, type TailMessagesOptions } from "./messages.ts";
import { distance, hasReached, validOffsets } from "./offsets.ts";
import { MOVED_TOPIC, type TailQuery } from "./request.ts";
import { createRing } from "./ring.ts";
import { type Form } from "./chunk.ts";
import { findStart, type TailStartOptions } from "./start.ts";

// After `weir log move`, the store has the events of two logs. A tail that starts before the move reads those of the log in
// PostgreSQL, which has ended, and then goes on with Kafka's. Each cursor belongs to one of the two.

/** How a tail opens. */
export interface Opening {
  /** The cursor of its first message. */
  readonly cursor: string;
  /** The messages about what precedes `from`. */
  readonly earlier: Iterable<TailMessage> | AsyncIterable<TailMessage>;
  /** Where it starts in the current log. */
  readonly from: TailPosition;
}

/** Finds where a tail starts. It fails like {@link findStart}. */
export type OpenTail = (
  options: TailStartOptions & Pick<TailMessagesOptions, "telemetry">,
  query: TailQuery & { readonly form: Form },
  signal: AbortSignal,
) => Promise<Opening>;

/**
 * Creates the function that opens tails, whether or not the installation has moved its log.
 *
 * @param primary knows where the earlier log ended, which a replica that lags may not.
 */
export function createOpenTail(shared: CatchUpOptions, primary: Pick<StoredLog, "logProgress">): OpenTail {
  const topic = POSTGRES_TOPICS.events;
  const catchUp = createCatchUp({ ...shared, topic });
  const plainCursorOf = createCursorOf(MOVED_TOPIC);

  return async (options, query, signal) => {
    const { start, viewer } = query;
    const { lacking = 0, ...from } = await findStart(options, query, signal);
    const opening = { cursor: options.cursorOf(from), earlier: [], from };
    const mayBeEarlier = start.at === "time" || start.at === "moved" || lacking > 0;
    if (options.topic === topic || !mayBeEarlier) return opening;
    const { passed: end, ...logs } = await primary.logProgress({ group: shared.group, topic });
    const { since } = logs;
    const cursorOf = (position: TailPosition): string => viewer.encrypt(plainCursorOf(position));

    if (start.at === "moved" && start.expiredCursor !== undefined) {
      const offsets = validOffsets(start.position, logs);
      const fromCursor = cursorOf({ offsets, since });
      if (!query.skips) throw cursorExpired(fromCursor, "MOVED");
      const missed = viewer.isOperator ? distance(offsets, end) : 0n;
      const value = { missed, reason: "EXPIRED", fromCursor, cursor: opening.cursor };
      options.telemetry.count("weir.tail.gaps", { reason: "EXPIRED" });
      return { cursor: start.expiredCursor, earlier: [{ message: { case: "gap", value } }], from };
    }
    if (end.size === 0 && start.at !== "moved") return opening;

    const ring = createRing(0);
    ring.begin(end);
    const ended = {
      ...options,
      topic,
      catchUp,
      reader: { ring, logs },
      cursorOf,
    };
    const before: TailQuery["start"] =
      start.at === "moved"
        ? // Weir 0.4 issued these cursors without a time.
          { at: "cursor", position: { ...start.position, since: start.position.since || since } }
        : start.at === "last"
          ? { at: "last", count: lacking }
          : start;
    const first = await findStart(ended, { ...query, start: before }, signal);
    if (hasReached(validOffsets(first, logs), end)) return opening;
    const until = { offsets: end, nextCursor: opening.cursor };
    const earlier = tailMessages(ended, { ...query, start: before, from: first, until }, signal);
    return { cursor: cursorOf(first), earlier, from };
  };
}
