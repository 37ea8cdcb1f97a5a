import { setImmediate as yieldToEventLoop } from "node:timers/promises";

import {
  type ErasureCounts,
  type ErasureQuery,
  eventItem,
  isCovered,
  isMatch,
  type Item,
  type Matches,
  matchEvents,
  mayFindTooMuch,
} from "#core/erasures/erasure.ts";
import { occurredAt } from "#core/event-time.ts";
import { type EventSummary } from "#core/event.ts";
import { type Continuation } from "#core/store/search.ts";
import { withinStep } from "#core/store/steps.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import { judgeDeadLetters } from "#event-log/dead-letters/erased.ts";
import { selectAllDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { matchKeptEvents } from "#postgres/erasures/kept-events.ts";
import { STEP_ITEMS } from "#postgres/erasures/list.ts";

import { addCounts } from "./erase.ts";
import { type ErasureOptions } from "./options.ts";

/** The sort key of the last thing that a search read; null before its first step. */
type Cursor = readonly string[] | null;

/** What one step of a search found. */
export interface Found extends Matches {
  /** How many dead letters the items stand for. They enter an erasure's counts only once they are cleared. */
  readonly deadLetters?: number;
  /** Undefined after the last step. */
  readonly next: Cursor | undefined;
}

/** Takes one step of a search. It changes nothing. */
export type Find = (options: ErasureOptions, query: ErasureQuery, cursor: Cursor) => Promise<Found>;

const STEP_MS = 2_000;
/** How long reading events may keep the worker's other roles waiting. */
const BUSY_MS = 20;

/** Searches the event store. */
export const findEvents: Find = async (options, query, cursor) => {
  const { events, next } = await options.store.page({
    filter: query.filter,
    now: query.now,
    visibility: ALL_EVENTS,
    order: "time",
    ...fromCursor(cursor),
    budgetMs: STEP_MS,
    size: STEP_ITEMS,
  });
  const found = events.filter((each) => each.eraseTime === undefined && isCovered(query, each));
  const items = mayFindTooMuch(query.filter) ? await confirm(options, query, found) : found.map(eventItem);
  return {
    items,
    counts: { events: items.length },
    next: next && toCursor(next),
  };
};

/** Reads every stored event that the filter allows, newest first, so that new events cannot keep it from ending. */
export const scanEvents = async (
  { store }: Pick<ErasureOptions, "store">,
  query: ErasureQuery,
  cursor: Cursor,
): Promise<Found> => {
  const { filter, now } = query;
  const until = performance.now() + STEP_MS;
  const batches = store.export({
    filter,
    now,
    visibility: ALL_EVENTS,
    order: "time desc",
    budgetMs: STEP_MS,
    ...fromCursor(cursor),
  });
  const [items, nearMisses, unexamined]: [Item[], string[], string[]] = [[], [], []];
  let counts: ErasureCounts = {};
  for await (const { events, next } of batches) {
    let busySince = performance.now();
    for (const event of events) {
      const matches = matchEvents(query, [event]);
      items.push(...matches.items);
      nearMisses.push(...(matches.nearMisses ?? []));
      unexamined.push(...(matches.unexamined ?? []));
      counts = addCounts(counts, matches.counts);
      if (performance.now() - busySince < BUSY_MS) continue;
      await yieldToEventLoop();
      busySince = performance.now();
    }
    // A step ends only between batches. Otherwise a slow store would yield one event for each batch that is read.
    if (next !== undefined && (items.length >= STEP_ITEMS || performance.now() >= until))
      return { items, counts, nearMisses, unexamined, next: toCursor(next) };
  }
  return { items, counts, nearMisses, unexamined, next: undefined };
};

function toCursor({ after, hint = 0 }: Continuation): Cursor {
  return [after.occurredAt, after.partition, after.offset, hint].map(String);
}

function fromCursor(cursor: Cursor) {
  const [time = "", partition, offset = "", hint] = cursor ?? [];
  const after = { occurredAt: BigInt(time), partition: Number(partition), offset: BigInt(offset) };
  return { after: cursor === null ? undefined : after, hint: Number(hint) || undefined };
}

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
      if (stored !== undefined && isMatch(query, stored) === true) items.push(eventItem(stored));
    rest = rest.slice(keys.length);
  }
  return items;
}

/** Searches the expired events that are kept for a delivery. */
export const findKeptEvents: Find = async ({ db }, query, cursor) => {
  const [time = "", source = "", eventId = ""] = cursor ?? [];
  const after = cursor === null ? undefined : { occurredAt: BigInt(time), source, eventId };
  const { next, ...matches } = await matchKeptEvents(db, query, after);
  return {
    ...matches,
    next: next && [String(next.occurredAt), next.source, next.eventId],
  };
};

/** Searches the dead letters, reading each from the log or from its copy. */
export const findDeadLetters: Find = async ({ db, admin, group, letters }, query, cursor) => {
  const until = performance.now() + STEP_MS;
  const [time = "", topic = "", partition, offset = ""] = cursor ?? [];
  const after =
    cursor === null
      ? undefined
      : { time: BigInt(time), topic, partition: Number(partition), offset: BigInt(offset) };
  const page = await selectAllDeadLetters(db, { group, letterTopic: letters.name }, after);
  const { matches, undecided, next } = await judgeDeadLetters(
    db,
    createDeadLetterBulkReader(admin, letters),
    query,
    page,
    until,
  );
  return {
    items: matches.flat(),
    deadLetters: matches.length,
    counts: { unexaminedDeadLetters: undecided },
    next: next && [next.time, next.topic, next.partition, next.offset].map(String),
  };
};
