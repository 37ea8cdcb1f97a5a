/** How long an erasure that may not cancel deliveries waits for them to finish, before it refuses. */
export const DELIVERY_WAIT_MS = 5_000;

/** How to get past the deliveries that keep an erasure from starting, without cancelling them. */
export const HOW_TO_FINISH =
  "Let them finish: resume a paused subscription, wait for scheduled deliveries or send them now, and retry the failed ones.";

const MAX_SUBSCRIPTIONS = 100;
/** More deliveries than this are a backlog, for which an erasure does not wait. */
const MAX_AWAITED = 10_000;
const MAX_NAMED_IN_REFUSAL = 5;

/** A number of deliveries of one subscription. */
export interface DeliveryCount {
  /** The subscription's resource name. */
  readonly subscription: string;
  readonly count: number;
  /** Its deliveries only wait for a follow-up, so they never keep an erasure from starting. */
  readonly isExpectation: boolean;
}

/** The pending, retrying and failed deliveries of some events. */
export interface Unfinished {
  readonly total: number;
  readonly bySubscription: readonly DeliveryCount[];
  /** The ids of those that are not an expectation's. Null if they are too many to wait for. */
  readonly ids: readonly string[] | null;
}

export const NONE_UNFINISHED: Unfinished = { total: 0, bySubscription: [], ids: [] };

/** Adds up counts by subscription, and keeps the largest 100. Expectations come last, so they never displace another. */
export function sumBySubscription(counts: readonly DeliveryCount[]): readonly DeliveryCount[] {
  const groups = Map.groupBy(counts, ({ subscription }) => subscription);
  return Array.from(groups.values(), (group) => ({ ...group[0]!, count: totalOf(group) }))
    .toSorted((a, b) => Number(a.isExpectation) - Number(b.isExpectation) || b.count - a.count)
    .slice(0, MAX_SUBSCRIPTIONS);
}

/** The number of deliveries in these counts. */
export function totalOf(counts: readonly DeliveryCount[]): number {
  return counts.reduce((sum, { count }) => sum + count, 0);
}

/** Combines the unfinished deliveries of two sets of events. */
export function addUnfinished(earlier: Unfinished, later: Unfinished): Unfinished {
  const ids = earlier.ids && later.ids && [...earlier.ids, ...later.ids];
  return {
    total: earlier.total + later.total,
    bySubscription: sumBySubscription([...earlier.bySubscription, ...later.bySubscription]),
    ids: ids !== null && ids.length <= MAX_AWAITED ? ids : null,
  };
}

/** Why an erasure that may not cancel deliveries must not start. Undefined if it may start. */
export function describeRefusal({ bySubscription }: Unfinished): string | undefined {
  const blocking = bySubscription.filter(({ isExpectation }) => !isExpectation);
  if (blocking.length === 0) return undefined;
  const named = blocking
    .slice(0, MAX_NAMED_IN_REFUSAL)
    .map(({ subscription, count }) => `${count} of ${subscription}`);
  if (blocking.length > named.length) named.push("and more, which a dry run lists");
  return (
    `Nothing was erased, because the erasure would cancel deliveries that are unfinished or failed: ${named.join(", ")}. ` +
    `${HOW_TO_FINISH} Or allow the erasure to cancel them for good, with ` +
    "--cancel-deliveries (cancel_deliveries in the API)."
  );
}
