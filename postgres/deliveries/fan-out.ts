import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { createMatcher, type Matcher } from "#core/subscriptions/matcher.ts";

import { isNull } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Tx } from "../db/tx.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";
import { createDeliveries, type Match, type Recipient } from "./create.ts";

/** The version is random and so identifies one list of one database. The matcher is absent if the list is empty. */
let cache: { readonly version: string; readonly matcher: Matcher<Recipient> | undefined } | undefined;

/**
 * Creates the deliveries of newly inserted events, in the transaction that inserts them (invariant 14 in
 * docs/architecture.md). Call it last: changes to the subscription list wait from here until the commit.
 *
 * @returns the keys of the subscriptions that got a delivery.
 */
export async function fanOut(tx: Tx, events: readonly StoredEvent[]): Promise<ReadonlySet<number>> {
  const keys = new Set<number>();
  const matcher = events.length === 0 ? undefined : await currentMatcher(tx);
  if (matcher === undefined) return keys;
  // A generator, so that only one parsed payload and one statement's rows are in memory at a time.
  function* matches(match: Matcher<Recipient>): Generator<Match> {
    for (const stored of events) {
      const recipients = match(examine(stored));
      for (const { key } of recipients) keys.add(key);
      yield { stored, recipients };
    }
  }
  await createDeliveries(tx, matches(matcher));
  return keys;
}

async function currentMatcher(tx: Tx): Promise<Matcher<Recipient> | undefined> {
  const { rows } = await tx.query<{ version: string }>({
    name: "deliveries.lock-list",
    text: "select delivery.lock_subscription_list() as version",
  });
  const { version } = rows[0]!;
  if (cache?.version === version) return cache.matcher;

  const { key, id, filter, ordered, destination, deletedAt } = subscriptions;
  const list = await orm(tx)
    .select({ key, id, filter, ordered, destination })
    .from(subscriptions)
    .where(isNull(deletedAt));
  const filters = list.map((subscription) => {
    const parsed = parseStoredFilter(subscription.filter);
    // Skipping the subscription would lose its events silently, so storing stops instead.
    if (!parsed.ok)
      throw new Error(`This worker cannot parse the filter of subscriptions/${subscription.id}. Upgrade it.`);
    return [parsed.value, subscription] as const;
  });
  cache = { version, matcher: list.length === 0 ? undefined : createMatcher<Recipient>(filters) };
  return cache.matcher;
}
