import { EXPECTATION_REMEDY } from "#core/retention/wording.ts";
import { type EventSearch } from "#core/store/search.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type SubscriptionSpec } from "#core/subscriptions/subscription.ts";
import { orm } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { mayExpireBehindDelay } from "#postgres/deliveries/behind-delay.ts";
import { hasPastEventsToDeliver, isCatchingUpOn } from "#postgres/recoveries/catch-up.ts";
import { readExpectedRule } from "#postgres/retention/confirmed-rule.ts";
import { readRetentionCutoff, type Selection, selectionOf } from "#postgres/retention/cutoffs.ts";
import { findOutlasting } from "#postgres/retention/expectations.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { listUnfiltered } from "#postgres/subscriptions/store.ts";

import { EXPIRES_BEHIND_DELAY, warnOfShortHistory } from "../recoveries/warnings.ts";
import { invalidField } from "../rpc/errors.ts";
import { failedPrecondition } from "./errors.ts";

// Settings that are each valid, but together can keep an event from its receiver.

const EXPIRES_BEHIND_CATCH_UP =
  "New events wait behind past ones, and any event that waits longer than the maximum age fails as EXPIRED without an attempt. To avoid that, set the maximum age only after the past events have been delivered.";

const FILTER_SPLITS_CATCH_UP =
  "The catch-up is still running, and the new filter applies only to the past events that it has not read yet. To get the others, run a backfill afterwards (weir deliveries recover --mode missing).";

const THIN_OUTLASTS_RETENTION =
  "The delay is at least as long as events are kept, so the receiver of a thin webhook may be unable to fetch the payload. Use a format that includes the payload, shorten the delay, or raise the retention.";

const WITHIN_OUTLASTS_RETENTION = `Must be shorter than events are kept, or an early follow-up would have expired by the deadline. WEIR_RETENTION or WEIR_RETENTION_SHORT applies to events that the filter can match. ${EXPECTATION_REMEDY}`;

const MAX_NAMED_SUBSCRIPTIONS = 5;

type Store = Pick<EventSearch, "count">;

/** Returns the warnings for a new subscription. `since` is its start time. It throws if its expectation could not be checked. */
export async function checkCreation(
  db: Database,
  store: Store,
  spec: SubscriptionSpec,
  since: bigint | undefined,
  tenant: string | undefined,
): Promise<string[]> {
  await checkWithin(db, store, spec);
  const events = selectionOf(tenant, spec.filter);
  const warnings = await warnOfThinDelay(db, spec, events);
  if (spec.failureEvents) warnings.push(...(await warnOfUnfiltered(db, spec)));
  if (since === undefined) return warnings;
  if (spec.retry.maxAgeMs !== undefined) warnings.push(EXPIRES_BEHIND_CATCH_UP);
  return [...warnings, ...(await warnOfShortHistory(db, since, events))];
}

/**
 * Returns the warnings for the filters, and for what an update changes. It throws if the update would break an expectation, or
 * the order of a catch-up.
 */
export async function checkUpdate(
  db: Database,
  store: Store,
  current: SubscriptionRow,
  spec: SubscriptionSpec,
): Promise<string[]> {
  const { key } = current;
  if (spec.delayMs !== current.delayMs || followUpFilterOf(spec) !== followUpFilterOf(current))
    await checkWithin(db, store, spec);
  const warnings: string[] = [];
  if (thinDelayOf(spec) > thinDelayOf(current) || spec.filter !== current.filter)
    warnings.push(
      ...(await warnOfThinDelay(db, spec, selectionOf(current.tenant ?? undefined, spec.filter))),
    );
  if (spec.failureEvents && !current.failureEvents)
    warnings.push(...(await warnOfUnfiltered(db, spec, current.id)));
  // No lock is needed, because a catch-up starts only with its subscription.
  if (spec.filter !== current.filter && (await isCatchingUpOn(orm(db.pool), key))) {
    if (current.ordered)
      throw failedPrecondition(
        "RECOVERY_OPEN",
        "The filter of an ordered subscription cannot change during its catch-up, because past events would be skipped or arrive out of order. Wait until the catch-up has ended, or delete the subscription and create it with the new filter.",
      );
    warnings.push(FILTER_SPLITS_CATCH_UP);
  }
  const isAgeLowered = (spec.retry.maxAgeMs ?? Infinity) < (current.retry.maxAgeMs ?? Infinity);
  if (isAgeLowered && (await hasPastEventsToDeliver(db, key))) warnings.push(EXPIRES_BEHIND_CATCH_UP);
  const newDelayMs = spec.delayMs ?? 0;
  if (isAgeLowered || newDelayMs < (current.delayMs ?? 0)) {
    const queued = isAgeLowered ? "all" : undefined;
    if (await mayExpireBehindDelay(db.pool, { ...spec, key }, { newDelayMs, queued }))
      warnings.push(EXPIRES_BEHIND_DELAY);
  }
  return warnings;
}

/** Warns of the subscriptions that will get a subscription's failure events without having asked for them. */
async function warnOfUnfiltered(db: Database, spec: SubscriptionSpec, ownId?: string): Promise<string[]> {
  const names = (await listUnfiltered(db))
    .filter((id) => id !== ownId)
    .map((id) => formatSubscriptionName(id));
  if (spec.filter.trim() === "") names.unshift("this subscription");
  if (names.length === 0) return [];
  const unnamed = names.splice(MAX_NAMED_SUBSCRIPTIONS).length;
  const list = names.join(", ") + (unnamed > 0 ? ` and ${unnamed} more` : "");
  return [
    `Subscriptions without a filter also receive every failure event: ${list}. To leave out Weir's own events, use the filter NOT principal = "weir:system".`,
  ];
}

function thinDelayOf({ destination, delayMs }: SubscriptionSpec): number {
  return destination.kind === "webhook" && destination.format === "thin" ? (delayMs ?? 0) : 0;
}

async function warnOfThinDelay(db: Database, spec: SubscriptionSpec, events: Selection): Promise<string[]> {
  return (await outlastsRetention(db, thinDelayOf(spec), events)) ? [THIN_OUTLASTS_RETENTION] : [];
}

function followUpFilterOf({ destination }: SubscriptionSpec): string | undefined {
  return destination.kind === "follow-up" ? destination.filter : undefined;
}

/** The first event needs no check, because its delivery keeps a copy. */
async function checkWithin(db: Database, events: Store, spec: SubscriptionSpec): Promise<void> {
  const filter = followUpFilterOf(spec);
  if (filter === undefined) return;
  const check = { db, events, rule: await readExpectedRule(db) };
  // If the search for its events runs out of time, the status reports them later.
  const { outlasting } = await findOutlasting(check, [{ filter, withinMs: spec.delayMs ?? 0 }]);
  if (outlasting.length === 0) return;
  throw invalidField("subscription.expect.within", "INVALID_REQUEST", WITHIN_OUTLASTS_RETENTION);
}

/** Whether a selected event of this moment may have expired after a delay. */
async function outlastsRetention(db: Database, delayMs: number, events: Selection): Promise<boolean> {
  const now = Date.now();
  return delayMs > 0 && (await readRetentionCutoff(db, now + delayMs, events)) >= BigInt(now) * 1_000n;
}
