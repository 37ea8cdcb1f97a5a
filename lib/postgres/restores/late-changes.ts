import { parseEventTypeName } from "#core/event-types/name.ts";

import { type Tx } from "../db/tx.ts";
import { type Hold } from "./hold.ts";

/** A subscription that can lack deliveries, because events were stored during the hold before it was changed. */
export interface LateSubscription {
  readonly id: string;
  readonly change: "created" | "filter" | "publicType";
}

const LATE_TYPES = `
select distinct resource from admin.audit_entry, admin.restore
where restore.id = $1 and time between storing_since and released_at and detail -> 'outcome' ? 'madePublic'`;

// A subscription that only watches for silence has no deliveries.
const LATE_SUBSCRIPTIONS = `
select subscription.id, change
from (select storing_since, released_at from admin.restore where id = $1) as hold, delivery.subscription,
  lateral (select case
    when created_at >= storing_since then 'created'
    when filter_changed_at between storing_since and released_at then 'filter'
    when tenant is not null and exists (select from admin.event_type where public and type = any($2::text[])) then 'publicType'
  end as change) as late
where change is not null and created_at <= released_at and deleted_at is null and destination ->> 'kind' <> 'none' order by 1`;

/**
 * Lists the subscriptions that may have got a wider selection between the start of storing and the end of a hold. Only the last
 * change of a filter is known.
 */
export async function listLateSubscriptions(tx: Tx, { id }: Hold): Promise<readonly LateSubscription[]> {
  const { rows } = await tx.query<{ resource: string }>({ text: LATE_TYPES, values: [id] });
  const types = rows.flatMap(({ resource }) => {
    const parsed = parseEventTypeName(resource, "name");
    return parsed.ok ? parsed.value : [];
  });
  return (await tx.query<LateSubscription>({ text: LATE_SUBSCRIPTIONS, values: [id, types] })).rows;
}
