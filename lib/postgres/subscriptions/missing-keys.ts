import { and, type SQL, sql } from "../db/drizzle.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { firstDueOf } from "../schema/delivery-lookups.ts";

// Workers announce the ids of their WEIR_SECRET_KEYS, and encrypted secrets start with the id of their key. So who cannot
// sign what follows from the tables, and no state has to be cleared when a setting is corrected.

/** SQL: the id of the key that encrypted the secrets of the row `subscription`. */
export const KEY_ID = "substr(subscription.secrets, 1, 8)";

const HAS_SECRETS = "subscription.secrets is not null and subscription.deleted_at is null";

// Each step of the recursion jumps to the next key in subscription_key_id_idx.
const USED_KEYS = `
with recursive used (key_id) as (
  (select ${KEY_ID} from delivery.subscription where ${HAS_SECRETS} order by 1 limit 1)
  union all
  select next.* from used, lateral (
    select ${KEY_ID} from delivery.subscription where ${HAS_SECRETS} and ${KEY_ID} > used.key_id order by 1 limit 1
  ) as next
)
select key_id from used`;

/** SQL: a query for `name`, `started_at` and `key_id`, with a row for each key in use that a live worker lacks. */
export const MISSING_KEYS = `
select name, started_at, key_id from delivery.worker, (${USED_KEYS}) as used
where alive_until > now() and key_id <> all(key_ids)`;

const LAST_SUCCESS =
  "(select last_success_at from delivery.queue where queue.subscription = subscription.key)";

// An idle webhook is left out, or one wrong setting would make every webhook a failing one.
const HAD_WORK = `(${LAST_SUCCESS} > started_at or ${firstDueOf("subscription.key")} is not null)`;

/** SQL: the active row `subscription` has had deliveries to send since the worker of a row of {@link MISSING_KEYS} started. */
const IS_UNSIGNABLE = `${KEY_ID} = key_id and ${HAS_SECRETS} and subscription.state = 'ACTIVE' and ${HAD_WORK}`;

/** SQL: a query for the keys of the selected subscriptions that are failing because a live worker cannot sign them. */
export function unsignableAmong(selection: SQL): SQL {
  return sql`select found.key from (${sql.raw(MISSING_KEYS)}) as missing,
    lateral (select key from delivery.subscription where ${and(selection, sql.raw(IS_UNSIGNABLE))} offset 0) as found`;
}

/** A live worker that cannot sign a webhook. */
export interface MissingKey {
  readonly worker: string;
  /** The latest of the worker's start, the webhook's creation and its last success, in milliseconds since 1970. */
  readonly since: number;
}

/** SQL: a {@link MissingKey} if the row `subscription` is one that {@link unsignableAmong} finds, and otherwise null. */
export const MISSING_KEY = `(
  select json_build_object(
    'worker', name, 'since', ceil(1000 * date_part('epoch', greatest(started_at, subscription.created_at, ${LAST_SUCCESS}))))
  from delivery.worker, lateral (select ${KEY_ID} as key_id) as needed
  where alive_until > now() and key_id <> all(key_ids) and ${IS_UNSIGNABLE} order by started_at limit 1)`;

/** The ids of the keys that encrypt the secrets of any subscription. */
export async function listUsedKeys(db: Database): Promise<readonly Uint8Array[]> {
  const rows = await read<{ key_id: Uint8Array }>(db, { text: USED_KEYS });
  return rows.map((row) => row.key_id);
}
