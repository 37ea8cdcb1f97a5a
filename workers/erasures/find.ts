import {
  type ErasureCounts,
  type ErasureQuery,
  eventItem,
  isCovered,
  isMatch,
  type Item,
  mayFindTooMuch,
} from "#core/erasures/erasure.ts";
import { occurredAt } from "#core/event-time.ts";
import { type EventSummary } from "#core/event.ts";
import { withinStep } from "#core/store/steps.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import { judgeDeadLetters } from "#event-log/dead-letters/erased.ts";
import { selectAllDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { matchHeldEvents } from "#postgres/erasures/held-events.ts";
import { STEP_ITEMS } from "#postgres/erasures/list.ts";

import { type ErasureOptions } from "./options.ts";

/** The sort key of the last thing that a search read; null before its first step. */
type Cursor = readonly string[] | null;

/** What one step of a search found. */
export interface Found {
  readonly items: readonly Item[];
  readonly counts: ErasureCounts;
  /** Undefined after the last step. */
  readonly next: Cursor | undefined;
}

/** Takes one step of a search. It changes nothing. */
export type Find = (options: ErasureOptions, query: ErasureQuery, cursor: Cursor) => Promise<Found>;

const STEP_MS = 2_000;

/** Searches the event store. */
export const findEvents: Find = async (options, query, cursor) => {
  const [time = "", partition, offset = "", hint] = cursor ?? [];
  const { events, next } = await options.store.page({
    filter: query.filter,
    now: query.now,
    visibility: ALL_EVENTS,
    order: "time",
    after:
      cursor === null
        ? undefined
        : { occurredAt: BigInt(time), partition: Number(partition), offset: BigInt(offset) },
    hint: Number(hint) || undefined,
    budgetMs: STEP_MS,
    size: STEP_ITEMS,
  });
  const found = events.filter((each) => each.eraseTime === undefined && isCovered(query, each));
  const items = mayFindTooMuch(query.filter) ? await confirm(options, query, found) : found.map(eventItem);
  return {
    items,
    counts: { events: items.length },
    next:
      next && [next.after.occurredAt, next.after.partition, next.after.offset, next.hint ?? 0].map(String),
  };
};

/** Reads what a search has found, and returns the items of the events that do match. */
async function confirm(
  { db, store }: ErasureOptions,
  query: ErasureQuery,
  found: readonly EventSummary[],
): Promise<readonly Item[]> {
  const items: Item[] = [];
  for (let rest = found; rest.length > 0;) {
    const keys = withinStep(rest).map((each) => ({
      occurredAt: occurredAt(each),
      source: each.event.source,
      eventId: each.event.id,
    }));
    for (const stored of await store.fetch(db.pool, keys))
      if (stored !== undefined && isMatch(query, stored)) items.push(eventItem(stored));
    rest = rest.slice(keys.length);
  }
  return items;
}

/** Searches the expired events that are held for a delivery. */
export const findHeldEvents: Find = async ({ db }, query, cursor) => {
  const [time = "", source = "", eventId = ""] = cursor ?? [];
  const after = cursor === null ? undefined : { occurredAt: BigInt(time), source, eventId };
  const { items, next } = await matchHeldEvents(db, query, after);
  return {
    items,
    counts: { events: items.length },
    next: next && [String(next.occurredAt), next.source, next.eventId],
  };
};

/** Searches the dead letters, reading each from Kafka. */
export const findDeadLetters: Find = async ({ db, admin, group, letters }, query, cursor) => {
  const until = performance.now() + STEP_MS;
  const [time = "", topic = "", partition, offset = ""] = cursor ?? [];
  const after =
    cursor === null
      ? undefined
      : { time: BigInt(time), topic, partition: Number(partition), offset: BigInt(offset) };
  const page = await selectAllDeadLetters(db, { group, letterTopic: letters.name }, after);
  const { matches, undecided, next } = await judgeDeadLetters(
    createDeadLetterBulkReader(admin, letters),
    query,
    page,
    until,
  );
  return {
    items: matches.flat(),
    counts: { unexaminedDeadLetters: undecided },
    next: next && [next.time, next.topic, next.partition, next.offset].map(String),
  };
};
