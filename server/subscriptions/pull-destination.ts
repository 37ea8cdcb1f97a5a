import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { checkFairBy } from "#core/subscriptions/groups.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { type FieldChecks } from "#destinations/driver.ts";
import { type Pull, PullSchema } from "#gen/weir/v1/subscription_pb.ts";
import { type DurationRange } from "../rpc/fields/fields.ts";
import { toDuration } from "../rpc/mappers.ts";

export const LEASE_RANGE: DurationRange = { min: 1_000, max: HOUR_MS };
const MAX_PER_SECOND = 100_000;
/** Every pull counts the deliveries in flight, up to the limit. */
const MAX_IN_FLIGHT = 10_000;

/** Checks the settings of a pull subscription and fills in the defaults. A limit that is not set is left out. */
export function readPull(message: Pull | undefined, { check, duration }: FieldChecks): PullDestination {
  const { lease, coalesce, maxPerSecond, maxInFlight, fairBy, maxInFlightPerGroup } =
    message ?? create(PullSchema);
  check("max_per_second", checkLimit(maxPerSecond, MAX_PER_SECOND));
  check("max_in_flight", checkLimit(maxInFlight, MAX_IN_FLIGHT));
  check("max_in_flight_per_group", checkLimit(maxInFlightPerGroup, MAX_IN_FLIGHT));
  if (fairBy !== "")
    check(
      "fair_by",
      coalesce ? "Groups cannot be combined with coalescing. Use one or the other." : checkFairBy(fairBy),
    );
  else if (maxInFlightPerGroup > 0)
    check(
      "max_in_flight_per_group",
      "A limit for each group needs a field to group by. Set fair_by, or remove this limit.",
    );
  return {
    kind: "pull",
    leaseMs: duration("lease", lease, LEASE_RANGE) ?? 30_000,
    coalesce,
    ...(maxPerSecond > 0 && { maxPerSecond }),
    ...(maxInFlight > 0 && { maxInFlight }),
    ...(fairBy !== "" && { fairBy }),
    ...(maxInFlightPerGroup > 0 && { maxInFlightPerGroup }),
  };
}

/** The reverse of {@link readPull}. */
export function toPullMessage(destination: PullDestination): MessageInitShape<typeof PullSchema> {
  const { kind: _, leaseMs, ...rest } = destination;
  return { ...rest, lease: toDuration(leaseMs) };
}

function checkLimit(limit: number, max: number): string | undefined {
  if (limit >= 0 && limit <= max) return undefined;
  return `Must be from 1 to ${max.toLocaleString("en-US")}, or 0 for no limit.`;
}
