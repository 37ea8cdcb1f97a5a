import { survivesErasure } from "../../lib/core/erasures/erased.ts";
import { joinFilters } from "../../lib/core/filter/conjuncts.ts";
import { parseFilter } from "../../lib/core/filter/parse.ts";
import { printedField, printFilter } from "../../lib/core/filter/print.ts";
import { and } from "../../lib/core/filter/text.ts";
import { timeBounds } from "../../lib/core/filter/time-bounds.ts";
import { type Filter } from "../../lib/core/filter/tree.ts";
import { timeOf } from "./fields.ts";
import { type PageReader } from "./pages.ts";

// Finds out which events an export may have missed because of erasure or retention, with the access that it had itself.

const DAY_MS = 86_400_000;
/** Allows for the time until the server has a call. */
const CALL_MS = 5_000;
/** Erased events lack these, so a search for them can skip most other events. */
const ERASED_CONDITIONS = "NOT datacontenttype:* AND NOT subject:*";

/**
 * Returns a filter for at least the erased events that match `text`, or did before their erasure. Returns undefined if
 * erasure cannot change what `text` matches.
 *
 * @param elapsedMs how long ago `text` was evaluated, which decided what its `now` meant.
 */
export function erasedFilterOf(text: string, elapsedMs: number): string | undefined {
  const parsed = parseFilter(text);
  // Only a newer server accepts a filter that this cannot parse.
  if (!parsed.ok) return ERASED_CONDITIONS;
  const dropped: Filter[] = [];
  const kept = printFilter(parsed.value && withoutErasable(parsed.value, false, { dropped, elapsedMs }));
  if (dropped.length === 0) return undefined;
  // Events without a content type and a subject may still have the field that the filter tests.
  const [lacksField = ""] = dropped.flatMap((each) =>
    "field" in each ? `NOT ${printedField(each.field)}:*` : [],
  );
  const narrowed = and(kept, ERASED_CONDITIONS, lacksField);
  // The added conditions can exceed the limits of a filter.
  return parseFilter(narrowed).ok ? narrowed : ERASED_CONDITIONS;
}

/** Widens a filter, or its negation, by moving the conditions on erasable fields to `dropped`. Undefined matches all events. */
function withoutErasable(
  filter: Filter,
  isNegated: boolean,
  context: { readonly dropped: Filter[]; readonly elapsedMs: number },
): Filter | undefined {
  if (filter.kind === "not") return withoutErasable(filter.of, !isNegated, context);
  if (filter.kind === "and" || filter.kind === "or") {
    const kind = (filter.kind === "and") === isNegated ? "or" : "and";
    const kept = filter.of.flatMap((each) => withoutErasable(each, isNegated, context) ?? []);
    return kind === "or" && kept.length < filter.of.length ? undefined : joinFilters(kind, kept);
  }
  if ("field" in filter && survivesErasure(filter.field)) {
    const kept = startingEarlier(filter, isNegated, context.elapsedMs + CALL_MS);
    return isNegated ? { kind: "not", of: kept } : kept;
  }
  context.dropped.push(filter);
  return undefined;
}

/** Moves a lower bound such as `time >= now-7d` back, because a later call has a later `now`. */
function startingEarlier(filter: Filter, isNegated: boolean, ms: number): Filter {
  if (filter.kind !== "compare" || filter.value.kind !== "now" || filter.op.startsWith(">") === isNegated)
    return filter;
  return {
    ...filter,
    value: { kind: "now", plusMs: filter.value.plusMs - 1_000 * Math.ceil(ms / 1_000) },
  } as Filter;
}

/**
 * Returns the time before which retention may have removed events, if the filter reaches back beyond it. Retention
 * removes whole days in UTC, oldest first, and keeps at least the last 24 hours.
 *
 * @param startedAt when the export started, in milliseconds since 1970.
 */
export async function findKeptSince(
  reader: PageReader,
  filter: string,
  startedAt: number,
): Promise<Date | undefined> {
  const parsed = parseFilter(filter);
  const { from } = parsed.ok && parsed.value ? timeBounds(parsed.value, startedAt) : {};
  const ifReached = (time: number): Date | undefined => {
    const midnight = Math.floor(time / DAY_MS) * DAY_MS;
    return from === undefined || from < BigInt(midnight) * 1_000n ? new Date(midnight) : undefined;
  };
  const yesterday = Date.now() - DAY_MS;
  if (ifReached(yesterday) === undefined) return undefined;
  for await (const { events } of reader.searchEvents("", "time", 1))
    if (events[0] !== undefined) return ifReached(Math.min(timeOf(events[0]), yesterday));
  return ifReached(yesterday);
}
