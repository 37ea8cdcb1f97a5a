import { EXPECTATION_KINDS, PUSH_KINDS } from "#core/subscriptions/subscription.ts";

/** SQL: whether this version of Weir sends to the column `destination`. */
export const IS_PUSH: string = `destination ->> 'kind' in ('${PUSH_KINDS.join("', '")}')`;

/** SQL: whether the subscription only expects events. */
export const IS_EXPECTATION: string = `destination ->> 'kind' in ('${EXPECTATION_KINDS.join("', '")}')`;

/** SQL: whether Weir looks for follow-ups of the subscription's events. */
export const EXPECTS_FOLLOW_UPS = "destination ->> 'kind' = 'follow-up'";
