import { ALERT_SUBSCRIPTION } from "#core/alerts/event.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

const ALL_PAUSED = `
select coalesce(bool_and(state = 'PAUSED'), false) as "areAllPaused"
from delivery.subscription where deleted_at is null and tenant is null and 'subscriptions/' || id ~ $1`;

/** Whether there are subscriptions for alerts, and every one of them is paused. */
export async function areAllReceiversPaused(db: Database): Promise<boolean> {
  const [row] = await read<{ areAllPaused: boolean }>(db, {
    text: ALL_PAUSED,
    values: [ALERT_SUBSCRIPTION.source],
  });
  return row!.areAllPaused;
}
