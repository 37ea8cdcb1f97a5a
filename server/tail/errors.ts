import { Code, type ConnectError } from "@connectrpc/connect";
import { NO_SLOTS } from "#postgres/db/errors.ts";
import { type ReadSource } from "../health/schema-watch.ts";
import { toConnectError } from "../rpc/errors.ts";
import { describeLimit, type Share } from "../tenants/shares.ts";

const RETRY_AFTER_MS = 1_000;

const WHY_EXPIRED = {
  RETENTION: "Retention has removed events after this position.",
  ANOTHER_LOG:
    "The event log was recreated, restored, or lost its newest events in a failover after this cursor was issued, so events may have been missed.",
  RESET:
    "A reset of the consumer group has stored events that this tail had already passed, because an earlier reset skipped them. They follow oldest_cursor, and so may events that the tail has sent.",
  MOVED: "The event log moved to Kafka after this cursor was issued.",
};

/** The error for a position that retention has removed, that belongs to a topic that was since recreated or moved, or that has missed events. */
export function cursorExpired(oldestCursor: string, why: keyof typeof WHY_EXPIRED): ConnectError {
  return toConnectError({
    code: Code.OutOfRange,
    reason: "CURSOR_EXPIRED",
    message: `${WHY_EXPIRED[why]} Resume from oldest_cursor, or use ON_LAG_SKIP to skip ahead automatically.`,
    metadata: { oldest_cursor: oldestCursor },
  });
}

/** The error for too many open tails, or too many tails looking up their start position. */
export function tailCapacityReached(
  limit: number,
  share: Share,
  setting: "WEIR_TAIL_STREAMS" | "WEIR_TAIL_READS",
): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "TAIL_CAPACITY",
    message:
      setting === "WEIR_TAIL_STREAMS"
        ? `Too many open tails; the limit is ${describeLimit(limit, share)}. Close one or retry later.`
        : `Too many tails are reading from the database; the limit is ${describeLimit(limit, share)}. Retry later.`,
    metadata: { limit: String(limit), setting },
    retryAfterMs: RETRY_AFTER_MS,
  });
}

/** The error when the consumer group's progress cannot be read. */
export function progressUnknown({ name = "PostgreSQL", isOutOfSlots }: ReadSource): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "DATABASE_UNAVAILABLE",
    message: `${name} ${isOutOfSlots ? NO_SLOTS : "is unavailable"}, so the tail cannot start. Retry later.`,
    retryAfterMs: RETRY_AFTER_MS,
  });
}

/** A cursor's offset in a partition, and the earlier one that the database has reached. */
export interface Ahead {
  readonly partition: number;
  readonly offset: bigint;
  readonly end: bigint;
}

/** The error for a cursor that is ahead of the database. `where` is only for the operator. */
export function cursorAhead(where: Ahead | undefined): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "DATABASE_UNAVAILABLE",
    message:
      where === undefined
        ? "The database has not reached the cursor yet. Retry later."
        : `The cursor is at offset ${String(where.offset)} of partition ${String(where.partition)}, but the database has only reached ${String(where.end)}. ` +
          "Either this server's database is lagging or an offset appended to the cursor is wrong. Retry later.",
    retryAfterMs: RETRY_AFTER_MS,
  });
}
