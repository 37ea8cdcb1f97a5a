import { type LogRange } from "#event-log/log.ts";
import { type Claim, REJECTED_LOG } from "#postgres/consumers/claims.ts";
import { type Skip } from "#postgres/consumers/skips.ts";

/** Where to start reading a partition. */
export type StartingOffset =
  | { readonly outcome: "start"; readonly offset: bigint }
  /**
   * This is not the log that was read up to `offset`, and continuing would skip records. BEYOND_END: the log ends, or
   * once ended, below `offset`. ANOTHER_TOPIC: the topic was recreated.
   */
  | { readonly outcome: "failed"; readonly offset: bigint; readonly why: "BEYOND_END" | "ANOTHER_TOPIC" };

/**
 * Reading starts at the checkpoint, else at the log's committed offset, else at the log start (invariant 5 in
 * docs/internals/architecture.md). An offset below the log start becomes the log start.
 *
 * The partition fails if the topic was recreated after something was read from it, or if its log was rejected earlier,
 * even if it has since grown past the checkpoint. It also fails if the log ends below what was read.
 */
export function findStart(claim: Claim, log: LogRange): StartingOffset {
  const offset = claim.nextOffset ?? log.committed ?? log.start;
  if (claim.logId === REJECTED_LOG) return { outcome: "failed", offset, why: "BEYOND_END" };
  // If nothing was read, or the checkpoint was reset to zero, switching logs cannot skip anything.
  const isUnread = claim.highWater === undefined || (offset === 0n && claim.highWater === 0n);
  if (!isUnread && claim.logId !== undefined && log.topicId !== undefined && claim.logId !== log.topicId)
    return { outcome: "failed", offset, why: "ANOTHER_TOPIC" };
  // After a rewind, the offsets up to the high-water mark still count as read.
  const reached = claim.highWater ?? offset;
  if (reached > log.end) return { outcome: "failed", offset: reached, why: "BEYOND_END" };
  return { outcome: "start", offset: offset < log.start ? log.start : offset };
}

/**
 * The ranges that the checkpoint must pass before reading can start at an offset. Records below the log start are lost,
 * unless they were read before. Without a checkpoint, the records from the log start to the committed offset went to
 * another database, because Weir commits to the log only after the checkpoint.
 */
export function gapsBefore(
  offset: bigint,
  { nextOffset }: Pick<Claim, "nextOffset">,
  { start }: Pick<LogRange, "start">,
  unreadFrom: bigint,
): Skip<"LOST" | "ELSEWHERE">[] {
  const gaps: Skip<"LOST" | "ELSEWHERE">[] = [];
  if (unreadFrom < start || (nextOffset ?? start) < start)
    gaps.push({ from: unreadFrom, to: start, kind: "LOST" });
  if (nextOffset === undefined && offset > start) gaps.push({ from: start, to: offset, kind: "ELSEWHERE" });
  return gaps;
}
