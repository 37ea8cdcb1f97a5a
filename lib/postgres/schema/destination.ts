import { type Destination, EXPECTATION_KINDS, PUSH_KINDS } from "#core/subscriptions/subscription.ts";

import { customType } from "../db/drizzle.ts";

/** The kind under which Weir 0.3 stores some webhooks. */
const VERSION_2 = "webhook-v2";

/** SQL: the kind of the column `destination`. */
export const KIND: string = `replace(destination ->> 'kind', '${VERSION_2}', 'webhook')`;

/** SQL: whether this version of Weir sends to it. */
export const IS_PUSH: string = `${KIND} in ('${PUSH_KINDS.join("', '")}')`;

/** SQL: whether the subscription only expects events. */
export const IS_EXPECTATION: string = `destination ->> 'kind' in ('${EXPECTATION_KINDS.join("', '")}')`;

/** SQL: whether Weir looks for follow-ups of the subscription's events. */
export const EXPECTS_FOLLOW_UPS = "destination ->> 'kind' = 'follow-up'";

/** Converts the parsed JSON of the column `delivery.subscription.destination`. */
export function toDestination(json: unknown): Destination {
  const stored = json as { readonly kind: string };
  return (stored.kind === VERSION_2 ? { ...stored, kind: "webhook" } : stored) as Destination;
}

/** The type of that column. */
export const destinationColumn = customType<{ data: Destination; driverData: unknown }>({
  dataType: () => "jsonb",
  toDriver: (value) => JSON.stringify(value),
  fromDriver: toDestination,
});
