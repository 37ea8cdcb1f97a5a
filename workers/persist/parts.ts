import { type StoredEvent } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { type SeenPartition } from "#postgres/consumers/log-partitions.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { type Batch } from "#postgres/persist/commit.ts";

import { type EventSpans } from "./event-spans.ts";
import { toLastRecord } from "./last-record.ts";

/** A record and its decoded event. */
export interface Item {
  readonly record: ReceivedRecord;
  readonly event: StoredEvent;
}

/** An offset range: its events, its records that are already dead-lettered, and its offsets without a record. */
export interface Part extends Gaps, Pick<Batch, "lastRecord"> {
  readonly items: readonly Item[];
  readonly deadLetters: readonly DeadLetteredRecord[];
  readonly nextOffset: bigint;
  readonly spans?: EventSpans | undefined;
}

/** Where the offsets begin that Weir still has to store. */
export type Unread = Pick<SeenPartition, "unreadFrom" | "adoptedTo">;

/** The offsets of a range that have no record. */
export type Gaps = Pick<Batch, "skips" | "compactedSinceRead">;

/**
 * Finds the offsets of a range that have no record, and why. The consumer delivers every record, so an offset that was not
 * compacted is a transaction marker or an aborted record. Compaction is a loss only for an offset that Weir had to store.
 */
export function gapsOf(
  range: OffsetRange,
  records: readonly ReceivedRecord[],
  compacted: readonly OffsetRange[],
  { unreadFrom, adoptedTo }: Unread,
): Gaps {
  if (BigInt(records.length) === range.to - range.from) return { skips: [] };
  const compactedSinceRead = within(compacted, range.from, unreadFrom);
  const lost = within(compacted, unreadFrom > adoptedTo ? unreadFrom : adoptedTo, range.to);
  const skips = lost.map((each): Gaps["skips"][number] => ({ ...each, kind: "LOST" }));
  const explained = [
    ...records.map(({ offset }) => ({ from: offset, to: offset + 1n })),
    ...compactedSinceRead,
    ...lost,
  ];
  let expected = range.from;
  for (const { from, to } of [...explained.toSorted(byStart), { from: range.to, to: range.to }]) {
    if (from > expected) skips.push({ from: expected, to: from, kind: "NO_RECORD" });
    expected = to;
  }
  return { skips: skips.toSorted(byStart), compactedSinceRead };
}

/** The parts of some ranges that lie between two offsets. */
function within(ranges: readonly OffsetRange[], low: bigint, high: bigint): OffsetRange[] {
  return ranges
    .map(({ from, to }) => ({ from: from > low ? from : low, to: to < high ? to : high }))
    .filter(({ from, to }) => from < to);
}

function byStart(a: OffsetRange, b: OffsetRange): number {
  return Number(a.from - b.from);
}

/** Splits a range in two, with half of the events in each. */
export function halve(part: Part): readonly [Part, Part] {
  const { items, deadLetters, skips } = part;
  const middle = items.length >> 1;
  const boundary = items[middle]!.record.offset;
  const left: Part = {
    ...part,
    items: items.slice(0, middle),
    deadLetters: deadLetters.filter(({ position }) => position.offset < boundary),
    skips: skips.filter(({ from }) => from < boundary),
    nextOffset: boundary,
    lastRecord: part.lastRecord && toLastRecord(items[middle - 1]!.record),
  };
  const right: Part = {
    ...part,
    items: items.slice(middle),
    deadLetters: deadLetters.filter(({ position }) => position.offset > boundary),
    skips: skips.filter(({ from }) => from > boundary),
  };
  return [left, right];
}
