import { type Database } from "../db/pool.ts";
import { IS_PRIVATE } from "../subscriptions/restriction.ts";

// A tenant's delivery has its event's type, and may be sent only while that type is public.

const typeAfter = (type: string): string =>
  `(select event_type from delivery.delivery where finished_at is null and event_type > ${type} order by event_type limit 1)`;

// Each step of the recursion jumps to the next type in delivery_type_idx, so a backlog of public types costs nothing.
const QUEUES = `
with recursive types (event_type) as (
  select ${typeAfter("''")}
  union all
  select ${typeAfter("types.event_type")} from types where event_type is not null
)
select distinct subscription as key from (
  select subscription from delivery.delivery
  where finished_at is null and event_type = any(array(select event_type from types as delivery where ${IS_PRIVATE}))
  order by event_type) as hidden`;

/** Finds the subscriptions that have unfinished deliveries of a type that is no longer public. */
export async function queuesWithPrivateTypes(db: Database): Promise<readonly { readonly key: number }[]> {
  return (await db.pool.query<{ key: number }>({ name: "deliveries.private-types", text: QUEUES })).rows;
}
