import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { createGlob } from "#core/filter/strings.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { type WeirEventTypeClient } from "#sdk/event-types.ts";

/** A type that a filter names, in full or with wildcards. */
export interface NamedType {
  /** As a filter spells it, in quotes. */
  readonly text: string;
  /** The longest text that every matching type contains. */
  readonly part: string;
  matches(this: void, type: string): boolean;
}

interface WarningOptions {
  /** Only public types are known. */
  readonly isForTenant: boolean;
  /** The types of events that the caller has found. The catalogue can lag behind the stored events. */
  readonly found?: ReadonlySet<string> | undefined;
  readonly signal: AbortSignal;
}

/** Weir's own types are in the catalogue only once such an event has been stored. */
const OWN_TYPES = /^weir\.(?:subscription|outbox)\./;
const MAX_PAGES = 5;

/** The types that a filter asks for or excludes, each once. An invalid filter has none. */
export function typesNamedIn(filter: string): readonly NamedType[] {
  const parsed = parseNewOrStoredFilter(filter);
  const all = parsed.ok && parsed.value !== undefined ? namedIn(parsed.value, "type") : [];
  return [...new Map(all.map((each) => [each.text, each])).values()].filter(({ part }) => part !== "");
}

/** The types or the sources in a parsed filter, with repeats. */
export function namedIn(filter: Filter, field: "type" | "source"): NamedType[] {
  return conditionsOf(filter).flatMap((condition): NamedType[] => {
    if (condition.kind !== "compare" && condition.kind !== "glob") return [];
    if (condition.field.kind !== "string" || condition.field.name !== field) return [];
    const text = printFilter(condition).slice(`${field} = `.length);
    if (condition.kind === "glob") {
      const part = condition.runs.reduce((a, b) => (b.length > a.length ? b : a));
      return [{ text, part, matches: createGlob(condition.runs) }];
    }
    if (condition.op !== "=" || condition.value.kind !== "string") return [];
    const part = condition.value.text;
    return [{ text, part, matches: (type) => type === part }];
  });
}

/**
 * Returns a warning for each type in a filter that the catalogue does not have. Rejects if the catalogue cannot be read.
 */
export async function unknownTypeWarnings(
  { eventTypes }: WeirEventTypeClient,
  filter: string,
  { isForTenant, found = new Set(), signal }: WarningOptions,
): Promise<readonly string[]> {
  async function isUnknown({ part, matches }: NamedType): Promise<boolean> {
    if (!isForTenant && OWN_TYPES.test(part)) return false;
    if ([...found].some(matches)) return false;
    let pageToken = "";
    for (let pages = 0; pages < MAX_PAGES; pages += 1) {
      const request = { query: part, describedOnly: isForTenant, pageToken };
      const page = await eventTypes.listEventTypes(request, { signal });
      if (page.eventTypes.some((each) => matches(each.type) && (each.public || !isForTenant))) return false;
      pageToken = page.nextPageToken;
      if (pageToken === "") return true;
    }
    return false;
  }

  const warnings: string[] = [];
  for (const named of typesNamedIn(filter)) {
    if (!(await isUnknown(named))) continue;
    warnings.push(
      isForTenant
        ? `No public event type matches ${named.text}. Check its spelling: tenants get only public types.`
        : `No known event type matches ${named.text}. Check its spelling, unless such events are yet to be sent.`,
    );
  }
  return warnings;
}
