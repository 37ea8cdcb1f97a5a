import { type StoredEvent } from "../event.ts";
import { joinFilters } from "../filter/conjuncts.ts";
import { createEvaluator, type Evaluator } from "../filter/evaluate.ts";
import { examine, type ExaminedEvent } from "../filter/examine.ts";
import { timeIs } from "../filter/time-bounds.ts";
import { type Filter } from "../filter/tree.ts";
import { CAUSATION_SOURCE } from "../journey/causes.ts";
import { namesOwnEvents, NOT_OWN_EVENTS } from "../own-events.ts";
import { type Continuation, type EventSearch, type Page, type ScanQuery } from "../store/search.ts";
import { TENANT_EXTENSION } from "../tenants/tenant.ts";
import { ALL_EVENTS } from "../tenants/visibility.ts";
import { hasValue, type Match, valuesOf } from "./match.ts";

/** Each event of `selection` should be followed by one of `filter`. Undefined stands for all events. */
export interface Expectation {
  readonly selection: Filter | undefined;
  readonly filter: Filter | undefined;
  readonly match: Match;
}

/** Why an event has no follow-up: none is stored, or the event lacks the value by which one would be found. */
export type OverdueReason = "NO_FOLLOW_UP" | "NO_VALUE";

/** How far the clock of a follow-up's producer may be behind. Anything older belongs to an earlier event with the same value. */
const MAX_SKEW_MICROS = { withinSource: 5_000_000n, betweenSources: 120_000_000n };
const VALUES_PER_SEARCH = 100;
/** A slow search reports its progress after this long, instead of timing out. */
const BUDGET_MS = 2_000;

type Source = Pick<EventSearch, "export">;

/** Looks for a stored follow-up of each event. Returns those that have none, with the reason. */
export async function findOverdue(
  store: Source,
  expectation: Expectation,
  events: readonly StoredEvent[],
  signal?: AbortSignal,
): Promise<ReadonlyMap<StoredEvent, OverdueReason>> {
  const overdue = new Map<StoredEvent, OverdueReason>();
  const byValue = Map.groupBy(
    events.map((stored) => examine(stored)),
    (first) => valuesOf(first, expectation.match.first)[0],
  );
  const wanted: [string, readonly ExaminedEvent[]][] = [];
  for (const [value, firsts] of byValue) {
    for (const { stored } of firsts) overdue.set(stored, value === undefined ? "NO_VALUE" : "NO_FOLLOW_UP");
    if (value !== undefined) wanted.push([value, firsts]);
  }
  for (let at = 0; at < wanted.length; at += VALUES_PER_SEARCH) {
    const open = new Map(wanted.slice(at, at + VALUES_PER_SEARCH));
    for await (const { stored } of findFollowed(store, expectation, open, signal)) overdue.delete(stored);
  }
  return overdue;
}

/**
 * Yields the events that have a follow-up. It reads the newest candidates first, and each page leaves out the values that are
 * settled. So a value with a million follow-ups costs no more than one page.
 *
 * @param open the events that are not settled yet, by their value.
 */
async function* findFollowed(
  store: Source,
  { selection, filter, match }: Expectation,
  open: Map<string, readonly ExaminedEvent[]>,
  signal: AbortSignal | undefined,
): AsyncIterable<ExaminedEvent> {
  const isSelected = createEvaluator(selection);
  const keep = (value: string, firsts: readonly ExaminedEvent[]): unknown =>
    firsts.length === 0 ? open.delete(value) : open.set(value, firsts);
  let next: Continuation | undefined;
  do {
    const query = { ...next, after: next?.after, filter: candidatesOf(open, filter, match) };
    const page = await firstPage(store, query, signal);
    for (const candidate of page.events.map((stored) => examine(stored)))
      for (const value of valuesOf(candidate, match.followUp)) {
        const { followed = [], waiting = [] } = Object.groupBy(open.get(value) ?? [], (first) =>
          follows(candidate, first, match, isSelected) ? "followed" : "waiting",
        );
        yield* followed;
        keep(value, waiting);
      }
    next = page.next;
    const reached = match.isByCause ? undefined : next?.after.occurredAt;
    if (reached === undefined) continue;
    for (const [value, firsts] of open)
      keep(
        value,
        firsts.filter((first) => earliestFollowUp(first) <= reached),
      );
  } while (next !== undefined && open.size > 0);
}

function candidatesOf(
  open: ReadonlyMap<string, readonly ExaminedEvent[]>,
  filter: Filter | undefined,
  { followUp, isByCause }: Match,
): Filter | undefined {
  const anyValue = joinFilters(
    "or",
    [...open.keys()].flatMap((value) => hasValue(followUp, value)),
  );
  const firsts = [...open.values()].flat();
  const isRecent = timeIs(">=", firsts.map((first) => earliestFollowUp(first)).reduce(min));
  // A failure event names the failed event as its cause, and would otherwise pass for its follow-up.
  const notOwn = namesOwnEvents(filter) ? undefined : NOT_OWN_EVENTS;
  return joinFilters(
    "and",
    [anyValue, filter, notOwn, ...(isByCause ? [] : [isRecent, withoutOtherTenants(firsts)])].filter(
      (each) => each !== undefined,
    ),
  );
}

/** Narrows the search, because all tenants may use the same value, such as the subject "sync". */
function withoutOtherTenants(firsts: readonly ExaminedEvent[]): Filter | undefined {
  const tenants = new Set(firsts.map(({ stored }) => stored.event.extensions.get(TENANT_EXTENSION)));
  if (tenants.has(undefined) || tenants.size > VALUES_PER_SEARCH) return undefined;
  const field = { kind: "extension", name: TENANT_EXTENSION } as const;
  const sameTenant = [...tenants].flatMap((tenant) => hasValue(field, tenant!));
  return joinFilters("or", [{ kind: "not", of: { kind: "present", field } }, ...sameTenant]);
}

async function firstPage(
  store: Source,
  query: Pick<ScanQuery, "filter" | "after" | "hint">,
  signal: AbortSignal | undefined,
): Promise<Page<StoredEvent>> {
  const scan = { ...query, now: 0, visibility: ALL_EVENTS, order: "time desc", budgetMs: BUDGET_MS } as const;
  for await (const page of store.export(scan, signal)) return page;
  return { events: [], next: undefined };
}

/** Whether a candidate that matches the expectation's filter, and has the first event's value, is a follow-up of it. */
function follows(
  candidate: ExaminedEvent,
  first: ExaminedEvent,
  match: Match,
  isSelected: Evaluator,
): boolean {
  const [{ event }, { event: firstEvent }] = [candidate.stored, first.stored];
  if (event.source === firstEvent.source && event.id === firstEvent.id && candidate.time() === first.time())
    return false;
  if (match.isByCause)
    return (event.extensions.get(CAUSATION_SOURCE) ?? firstEvent.source) === firstEvent.source;
  const [tenant, firstTenant] = [event, firstEvent].map(({ extensions }) => extensions.get(TENANT_EXTENSION));
  if (tenant !== undefined && firstTenant !== undefined && tenant !== firstTenant) return false;
  if (candidate.time() < earliestFollowUp(first, event.source === firstEvent.source)) return false;
  // In a series of like events, such as progress reports, the allowance for clocks would let the last two follow each other.
  return !isSelected(candidate, 0) || isLater(candidate, first);
}

/** An event that is dated in the future can still be followed from the moment of its arrival. */
function earliestFollowUp(first: ExaminedEvent, isSameSource = false): bigint {
  return (
    min(first.time(), first.receiveTime()) - MAX_SKEW_MICROS[isSameSource ? "withinSource" : "betweenSources"]
  );
}

function isLater(a: ExaminedEvent, b: ExaminedEvent): boolean {
  const [one, other] = [a.stored, b.stored];
  const order =
    Number(a.time() - b.time()) ||
    one.acceptTime - other.acceptTime ||
    one.position.partition - other.position.partition ||
    Number(one.position.offset - other.position.offset);
  return order > 0;
}

function min(a: bigint, b: bigint): bigint {
  return a < b ? a : b;
}
