import { type EventSummary, type StoredEvent } from "#core/event.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { timeBounds, type TimeBounds } from "#core/filter/time-bounds.ts";
import { type Continuation, cutAt, type Page, type ScanQuery, type SearchQuery } from "#core/store/search.ts";
import { fullKeyOf } from "#core/store/writer.ts";

import { type IndexRow } from "../catalog/indices.ts";
import { payloadOf, toRecord, toStoredEvent } from "../document.ts";
import { visibleTo } from "../filter/compile.ts";
import { ALL, type Query } from "../filter/query.ts";
import { groupByTime, spanOf } from "../index-ranges.ts";
import { type Hit, inBatches, listHits, loadSources, ORDERS } from "./hits.ts";
import { scan, startTimeout } from "./scan.ts";
import { listView, narrow, type Reader, refreshView, type View } from "./view.ts";

/** A query for a page, and how many events it checks before it looks at its budget. */
export interface PageQuery extends ScanQuery {
  readonly minEvents: number;
  /** Other events are left out. */
  readonly within?: Query;
}

/** A range that contains the time of every match. */
export function boundsOf({ filter, now }: SearchQuery): TimeBounds {
  return filter === undefined ? {} : timeBounds(filter, now);
}

/** Implements `EventSearch.page`. */
export async function readPage(
  reader: Reader,
  query: PageQuery & { readonly size: number },
  signal?: AbortSignal,
): Promise<Page<EventSummary>> {
  const view = await listView(reader, boundsOf(query), signal);
  const { events: hits, next } = await findMatches(view, query, query.size);
  const sources = await loadSources(view, hits, "attributes");
  return { events: sources.flatMap((source) => (source ? [toRecord(source).event] : [])), next };
}

/** How many matches an export finds at a time. Each time may cost a refresh. */
const EXPORT_HITS = 2_048;

/** Implements `EventSearch.export`. */
export async function* exportEvents(
  reader: Reader,
  query: PageQuery,
  signal?: AbortSignal,
): AsyncGenerator<Page<StoredEvent>> {
  let { after } = query;
  do {
    const view = await listView(reader, boundsOf(query), signal);
    // The caller gets what has been found by then, instead of a timeout because the matches are far apart.
    const budgetMs = query.budgetMs ?? reader.timeoutMs;
    const { events: hits, next } = await findMatches(view, { ...query, after, budgetMs }, EXPORT_HITS);
    if (hits.length === 0) yield { events: [], next };
    for (const batch of inBatches(hits)) {
      const sources = await loadSources(view, batch, "payload");
      const events = sources.flatMap((source) => (source ? [toStoredEvent(source)] : []));
      yield { events, next: batch.at(-1) === hits.at(-1) ? next : continueAfter(batch.at(-1)!, false) };
    }
    after = next?.after;
  } while (after !== undefined);
}

/** With a budget, a step searches at most this many long indices, with their short ones, because it cannot be cut short. */
const INDICES_PER_STEP = 4;

/** Divides indices into those to search together, in order. The first usually fill a page, and each step takes more. */
function inSteps(indices: readonly IndexRow[], { order, now, budgetMs }: ScanQuery): readonly IndexRow[][] {
  const groups = groupByTime(indices);
  const left = order === "time" ? groups : groups.toReversed();
  // An index that begins in the future is empty, or nearly so.
  const ahead = order === "time" ? 0 : left.filter(([first]) => spanOf(first!).from > now).length;
  const most = budgetMs === undefined ? Infinity : INDICES_PER_STEP;
  const steps = [];
  for (let width = 1; left.length > 0; width *= 4)
    steps.push(left.splice(0, Math.min(most, width === 1 ? width + ahead : width)).flat());
  return steps;
}

/** Refreshes only the indices that it searches. */
async function findMatches(view: View, query: PageQuery, size: number): Promise<Page<Hit>> {
  const { now, order, after, visibility, budgetMs, minEvents, within = ALL } = query;
  const filter = restrictFilter(query.filter, visibility);
  const deadline = performance.now() + (budgetMs ?? Infinity);
  const checkTime = budgetMs === undefined ? startTimeout(view) : undefined;
  const events: Hit[] = [];
  const endAt = (last: Hit): Page<Hit> => ({ events, next: continueAfter(last, true) });
  const start = after && (order === "time" ? { from: after.occurredAt } : { before: after.occurredAt + 1n });
  const { indices } = narrow(view, start ?? {});
  const steps = inSteps(indices, query);
  for (const step of steps) {
    const part = await refreshView({ ...view, indices: step });
    // The extra match shows whether there is a next page.
    const sizes = [size + 1 - events.length, minEvents] as const;
    for await (const { matches, through } of scan(part, {
      filter,
      now,
      within,
      order: ORDERS[order],
      after,
      sizes,
    })) {
      if (events.push(...matches) > size) {
        events.length = cutAt(events, size);
        return { events, next: continueAfter(events.at(-1)!, false) };
      }
      if (through === undefined) break;
      if (performance.now() >= deadline) return endAt(through);
      checkTime?.();
    }
    if (step !== steps.at(-1) && performance.now() >= deadline) {
      // The end of an index would tell a tenant that others have events there.
      const backwards = ORDERS[order === "time" ? "time desc" : "time"];
      const [last] = await listHits(part, [{ query: visibleTo(visibility), order: backwards, size: 1 }]);
      if (last !== undefined && isPast(last, query)) return endAt(last);
    }
  }
  return { events, next: undefined };
}

function isPast({ occurredAt }: Hit, { order, after }: ScanQuery): boolean {
  return (
    after === undefined || (order === "time" ? occurredAt > after.occurredAt : occurredAt < after.occurredAt)
  );
}

function continueAfter({ occurredAt, partition, offset }: Hit, isPartial: boolean): Continuation {
  return { after: { occurredAt, partition, offset }, isPartial };
}

/** Implements `EventSearch.payloadStarts`. */
export async function payloadStarts(
  reader: Reader,
  events: readonly EventSummary[],
  bytes: number,
  signal?: AbortSignal,
): Promise<readonly (Uint8Array | undefined)[]> {
  // The events were listed, so they need no refresh.
  const view = await listView(reader, {}, signal);
  const starts: (Uint8Array | undefined)[] = [];
  for (const batch of inBatches(events))
    for (const source of await loadSources(view, batch.map(fullKeyOf), "payload"))
      starts.push(source && payloadOf(source)?.slice(0, bytes));
  return starts;
}
