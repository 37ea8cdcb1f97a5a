import { type DeliveryWorker } from "#core/deliveries/misconfiguration.ts";

import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";
import { MISSING_KEYS } from "../../subscriptions/missing-keys.ts";

/** SQL: the rows of {@link listDeliveryWorkers}. */
export const WORKERS: string = `
select name as worker, name in (select name from (${MISSING_KEYS}) as missing) as "lacksKey",
  clock_offset_ms as "clockOffsetMs"
from delivery.worker where alive_until > now() order by name`;

/** Lists the live workers that have the deliver role, by name. */
export function listDeliveryWorkers(db: Database, signal?: AbortSignal): Promise<readonly DeliveryWorker[]> {
  return read<DeliveryWorker>(db, { text: WORKERS }, signal);
}
