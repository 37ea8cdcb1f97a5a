import { type PullLimits } from "../deliveries/pull-limits.ts";
import { type Destination, type PullDestination } from "./subscription.ts";

/** The name of a limit of a pull subscription. */
export type PullLimit = keyof PullLimits;

const PULL_LIMITS: readonly PullLimit[] = ["maxPerSecond", "maxInFlight", "maxInFlightPerGroup"];

/** The settings of a pull subscription that decide how its consumers are shared: its limits and its groups. */
export const SHARING_SETTINGS: readonly (PullLimit | "fairBy")[] = [...PULL_LIMITS, "fairBy"];

/** The values of the {@link SHARING_SETTINGS} that are set. */
export type Sharing = Pick<PullDestination, PullLimit | "fairBy">;

const UNITS: Readonly<Record<PullLimit, string>> = {
  maxPerSecond: "per second",
  maxInFlight: "in flight",
  maxInFlightPerGroup: "in flight per group",
};

/** The limits and groups of a destination. A push destination has none, although its own limits have the same names. */
export function sharingOf(destination: Destination): Sharing {
  return destination.kind === "pull" ? destination : {};
}

/** Lists those of `limits` that are set, as in "100 per second, 5 in flight". Returns "" if none is. */
export function describeLimits(sharing: Sharing, limits: readonly PullLimit[] = PULL_LIMITS): string {
  return limits
    .filter((limit) => sharing[limit])
    .map((limit) => `${sharing[limit]!.toLocaleString("en")} ${UNITS[limit]}`)
    .join(", ");
}
