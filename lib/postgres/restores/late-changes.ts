import { parseEventTypeName } from "#core/event-types/name.ts";

import { type Tx } from "../db/tx.ts";
import { STORING_SINCE } from "./hold.ts";

/** A subscription that can lack deliveries, because events were stored during the hold before it was changed. */
export interface LateSubscription {
  readonly id: string;
  readonly change: "created" | "filter" | "publicType";
}

const LATE_TYPES = `
select distinct resource from admin.audit_entry
where time >= (select ${STORING_SINCE} from admin.restore where released_at is null) and detail -> 'outcome' ? 'madePublic'`;

// A subscription that only watches for silence has no deliveries.
const LATE_SUBSCRIPTIONS = `
select subscription.id, change
from (select ${STORING_SINCE} as since from admin.restore where released_at is null) as storing, delivery.subscription,
  lateral (select case
    when created_at >= since then 'created'
    when filter_changed_at >= since then 'filter'
    when tenant is not null and exists (select from admin.event_type where public and type = any($1::text[])) then 'publicType'
  end as change) as late
where change is not null and deleted_at is null and destination ->> 'kind' <> 'none' order by 1`;

/** Lists the subscriptions that may have got a wider selection after storing began in the current hold. */
export async function listLateSubscriptions(tx: Tx): Promise<readonly LateSubscription[]> {
  const { rows } = await tx.query<{ resource: string }>({ text: LATE_TYPES });
  const types = rows.flatMap(({ resource }) => {
    const parsed = parseEventTypeName(resource, "name");
    return parsed.ok ? parsed.value : [];
  });
  return (await tx.query<LateSubscription>({ text: LATE_SUBSCRIPTIONS, values: [types] })).rows;
}
