import { type MessageInitShape } from "@bufbuild/protobuf";
import { formatEventName } from "#core/event-name.ts";
import { occurredAt } from "#core/event-time.ts";
import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import {
  type Continuation,
  cursorOf,
  isSameCursor,
  type EventOrder,
  type EventSearch,
  type ScanQuery,
} from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type CheckEventsResponseSchema } from "#gen/weir/v1/event_type_pb.ts";
import { valueOf } from "../rpc/errors.ts";
import { type SearchQuery } from "../search/query.ts";
import { payloadOf, type SchemaRunner } from "./schema-runner.ts";
import type { Payload } from "./schema-thread.ts";

const MAX_SAMPLED = 1_000;
const MAX_SAMPLED_BYTES = 16 * 1024 * 1024;
/** A type with more events than fit in a sample is sampled in this many periods of equal length. */
const PERIODS = 10;

const MAX_CHECKED = 10_000;
const CHECK_MS = 5_000;
/** How often a slow search reports its progress, so that a check can stop in time. */
const SEARCH_BUDGET_MS = 1_000;
const MAX_EXAMPLES = 20;

/** Returns the payloads of a type's events: all of them if they are few, and otherwise a spread over time. */
export async function samplePayloads(
  store: EventSearch,
  type: string,
  signal: AbortSignal,
): Promise<Payload[]> {
  const query = (order: EventOrder, ...more: readonly Filter[]): ScanQuery => ({
    filter: allOf([isType(type), ...more]),
    visibility: ALL_EVENTS,
    now: Date.now(),
    order,
    after: undefined,
  });
  const [oldest] = (await store.page({ ...query("time"), size: 1 }, signal)).events;
  const [newest] = (await store.page({ ...query("time desc"), size: 1 }, signal)).events;
  if (oldest === undefined || newest === undefined) return [];
  const [start, end] = [occurredAt(oldest), occurredAt(newest) + 1n];
  const boundary = (index: number): bigint => start + ((end - start) * BigInt(index)) / BigInt(PERIODS);

  // Each period is read only as far as its share. What quiet periods leave over goes to the others in a second round.
  const periods = Array.from({ length: PERIODS }, (_, index) =>
    query("time desc", timeIs(">=", boundary(index)), timeIs("<", boundary(index + 1))),
  ).toReversed();
  const sample: Payload[] = [];
  let bytes = 0;
  const take = async (period: ScanQuery, shares: number): Promise<ScanQuery | undefined> => {
    const maxLength = sample.length + (MAX_SAMPLED - sample.length) / shares;
    const maxBytes = bytes + (MAX_SAMPLED_BYTES - bytes) / shares;
    let { after } = period;
    for await (const { events } of store.export(period, signal)) {
      for (const stored of events) {
        if (sample.length >= maxLength || bytes >= maxBytes) return { ...period, after };
        sample.push(payloadOf(stored.event));
        bytes += stored.event.data?.bytes.byteLength ?? 0;
        after = cursorOf(stored);
      }
    }
    return undefined;
  };
  const busy: ScanQuery[] = [];
  for (const [index, period] of periods.entries()) {
    const rest = await take(period, PERIODS - index);
    if (rest !== undefined) busy.push(rest);
  }
  for (const [index, rest] of busy.entries()) await take(rest, busy.length - index);
  return sample;
}

/** Checks the events of a type that match a query, until none is left or the call has done its share. */
export async function checkEvents(
  store: EventSearch,
  runner: SchemaRunner,
  { type, query, schema }: { readonly type: string; readonly query: SearchQuery; readonly schema: string },
  signal: AbortSignal,
): Promise<MessageInitShape<typeof CheckEventsResponseSchema>> {
  const filter = allOf([isType(type), ...(query.filter === undefined ? [] : conjunctsOf(query.filter))]);
  const result = { checked: 0, invalid: 0, erased: 0, examples: [] as { event: string; errors: string[] }[] };
  const end = performance.now() + CHECK_MS;
  const isSpent = (): boolean => result.checked >= MAX_CHECKED || performance.now() > end;
  const stopAt = (next: Continuation) => ({
    ...result,
    truncated: true,
    nextPageToken: query.continueAt(next).nextPageToken,
  });
  for await (const { events, next } of store.export(
    { ...query, filter, budgetMs: SEARCH_BUDGET_MS },
    signal,
  )) {
    const payloads = events.map(({ event }) => payloadOf(event));
    for (let done = 0; done < events.length;) {
      const batch = payloads.slice(done, done + Math.max(1, MAX_CHECKED - result.checked));
      for (const mismatches of valueOf(await runner.check(schema, batch, signal))) {
        const { event, eraseTime } = events[done++]!;
        if (eraseTime !== undefined) {
          result.erased += 1;
          continue;
        }
        result.checked += 1;
        if (mismatches.length === 0) continue;
        result.invalid += 1;
        const errors = mismatches.map(({ field, description }) => `${field}: ${description}`);
        if (result.examples.length < MAX_EXAMPLES)
          result.examples.push({ event: formatEventName(event.source, event.id), errors });
      }
      if (done < events.length && isSpent() && !isSameCursor(events[done - 1]!, events[done]!))
        return stopAt({ after: cursorOf(events[done - 1]!), isPartial: false });
    }
    if (next !== undefined && isSpent()) return stopAt(next);
  }
  return result;
}

function isType(text: string): Filter {
  return {
    kind: "compare",
    field: { kind: "string", name: "type" },
    op: "=",
    value: { kind: "string", text },
  };
}

function allOf(filters: readonly Filter[]): Filter {
  return filters.length === 1 ? filters[0]! : { kind: "and", of: filters };
}
