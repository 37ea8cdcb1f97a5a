/** How many deliveries have lately joined and left a backlog each second. */
export interface BacklogRates {
  readonly addedPerSecond: number;
  readonly finishedPerSecond: number;
}

/** See BacklogTrend in proto/weir/v1/subscription.proto. */
export interface BacklogTrend extends BacklogRates {
  readonly growthPerSecond: number;
  readonly timeLeftMs: number | undefined;
}

/** A busy subscription always has a few deliveries under way, and its two rates are never exactly equal. */
const STEADY_WITHIN = 0.05;

/** Says which way a backlog of this size moves, and how long it lasts. With `isCapped`, the backlog is larger. */
export function trendOf(backlog: number, rates: BacklogRates, isCapped = false): BacklogTrend {
  const difference = rates.addedPerSecond - rates.finishedPerSecond;
  const isSteady =
    Math.abs(difference) <= STEADY_WITHIN * Math.max(rates.addedPerSecond, rates.finishedPerSecond);
  // The rates may come from a few seconds, and in the last minute a backlog cannot have grown by more than its size.
  const growthPerSecond = isSteady ? 0 : Math.min(difference, isCapped ? Infinity : backlog / 60);
  const timeLeftMs = growthPerSecond < 0 ? Math.ceil(backlog / -growthPerSecond) * 1_000 : undefined;
  return { ...rates, growthPerSecond, timeLeftMs };
}

/** Formats a measured rate with two significant digits, as in "1.1 a second" or "3 a minute". */
export function formatRate(perSecond: number): string {
  const [amount, unit] = perSecond < 1 ? [perSecond * 60, "minute"] : [perSecond, "second"];
  return `${amount.toLocaleString("en", { maximumSignificantDigits: 2 })} a ${unit}`;
}
