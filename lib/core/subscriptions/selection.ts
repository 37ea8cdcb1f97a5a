import { joinFilters } from "../filter/conjuncts.ts";
import { parseStoredFilter } from "../filter/parse.ts";
import { type Filter } from "../filter/tree.ts";
import { NOT_OWN_EVENTS } from "../own-events.ts";
import { type PreparedFilter, prepareFilter } from "./matcher.ts";
import { formatSubscriptionName } from "./name.ts";
import { type Destination, isExpectation, type Subscription } from "./subscription.ts";

type Selecting = Pick<Subscription, "id" | "filter"> & { readonly destination: Pick<Destination, "kind"> };

/**
 * The filter of the events that a subscription gets, or undefined for all. An expectation leaves out Weir's own events, because its
 * alert would otherwise be the next event without a follow-up.
 *
 * @throws Error if a newer version has stored the filter. Skipping the subscription would lose its events silently.
 */
export function selectionOf({ id, filter, destination }: Selecting): Filter | undefined {
  const parsed = readStoredFilter(id, filter);
  if (!isExpectation(destination)) return parsed;
  return joinFilters("and", parsed === undefined ? [NOT_OWN_EVENTS] : [parsed, NOT_OWN_EVENTS]);
}

/**
 * Returns what prepares the {@link selectionOf} each subscription in a list. It remembers the previous list's, so after a
 * change it parses only the changed filter.
 */
export function createSelectionCache(): <T extends Selecting>(
  subscriptions: readonly T[],
) => (readonly [PreparedFilter, T])[] {
  let prepared = new Map<string, PreparedFilter>();
  return (subscriptions) => {
    const known = prepared;
    prepared = new Map();
    return subscriptions.map((subscription) => {
      const key = `${subscription.destination.kind} ${subscription.filter}`;
      const filter = known.get(key) ?? prepareFilter(selectionOf(subscription));
      prepared.set(key, filter);
      return [filter, subscription];
    });
  };
}

/** Parses a filter of the subscription with this id. It throws like {@link selectionOf}. */
export function readStoredFilter(id: string, text: string): Filter | undefined {
  const parsed = parseStoredFilter(text);
  if (parsed.ok) return parsed.value;
  throw new Error(
    `This version of Weir cannot parse the filter of ${formatSubscriptionName(id)}. Upgrade it.`,
  );
}
