import { IS_PRIVATE } from "./restriction.ts";

// A tenant cannot see the deliveries of a type that has become private, so it is told how many of them it will not get.

/** The deliveries that will not be sent because their type is no longer public. */
export interface Withdrawn {
  readonly count: number;
  /** Not all deliveries were read, so there may be more. */
  readonly isCapped: boolean;
}

/**
 * SQL: the {@link Withdrawn} of the row `subscription`. It includes those that a worker has yet to cancel.
 *
 * @param limit how many of the newest deliveries to read in each state.
 */
export function selectWithdrawn(limit: number): string {
  return `(
    select json_build_object('count', sum(withdrawn), 'isCapped', sum(withdrawn) > 0 and max(examined) = ${limit})
    from unnest(array['PENDING', 'RETRYING', 'CANCELLED']) as wanted (state), lateral (
      select count(*) as examined, count(*) filter (
        where (delivery.state <> 'CANCELLED' or failure_reason = 'TYPE_NOT_PUBLIC') and ${IS_PRIVATE}) as withdrawn
      from (
        select state, failure_reason, event_type from delivery.delivery
        where subscription = subscription.key and state = wanted.state order by created_at desc limit ${limit}
      ) as delivery
    ) as counted)`;
}
