import { type StoredEvent } from "#core/event.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { type Batch } from "#postgres/persist/commit.ts";

import { type EventSpans } from "./event-spans.ts";

/** A record and its decoded event. */
export interface Item {
  readonly record: ReceivedRecord;
  readonly event: StoredEvent;
}

/** An offset range: its events, its records that are already dead-lettered, and its offsets without a record. */
export interface Part {
  readonly items: readonly Item[];
  readonly deadLetters: readonly DeadLetteredRecord[];
  readonly skips: Batch["skips"];
  readonly nextOffset: bigint;
  readonly spans?: EventSpans | undefined;
}

/** The offsets before and between the records. The consumer delivers every record, so the log has none for these. */
export function gapsOf(from: bigint, records: readonly ReceivedRecord[]): Batch["skips"] {
  const gaps: Batch["skips"][number][] = [];
  let expected = from;
  for (const { offset } of records) {
    if (offset > expected) gaps.push({ from: expected, to: offset, kind: "NO_RECORD" });
    expected = offset + 1n;
  }
  return gaps;
}

/** Splits a range in two, with half of the events in each. */
export function halve({ items, deadLetters, skips, nextOffset, spans }: Part): readonly [Part, Part] {
  const middle = items.length >> 1;
  const boundary = items[middle]!.record.offset;
  const left: Part = {
    items: items.slice(0, middle),
    deadLetters: deadLetters.filter(({ position }) => position.offset < boundary),
    skips: skips.filter(({ from }) => from < boundary),
    nextOffset: boundary,
    spans,
  };
  const right: Part = {
    items: items.slice(middle),
    deadLetters: deadLetters.filter(({ position }) => position.offset > boundary),
    skips: skips.filter(({ from }) => from > boundary),
    nextOffset,
    spans,
  };
  return [left, right];
}
