import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { STEP_BYTES } from "../../row-groups/collect.ts";
import { insertGroup, SMALL_EVENTS } from "../../row-groups/insert.ts";
import { tryLockGroups } from "../../row-groups/lock.ts";
import { MAX_LIST_PATHS } from "../../row-groups/payloads/collect-lists.ts";
import { MAX_PATHS } from "../../row-groups/payloads/collect.ts";
import { countElements } from "../../row-groups/payloads/list-column.ts";
import { GROUP_COLUMNS, joinGroups, splitColumns, type StoredGroup } from "../../row-groups/pick.ts";

// Each batch has groups of its own, often of one event. They are joined in tiers of 1–7 events, 8–63, 64–511 and so on, so an
// event is encoded again at most once for each tier, and a day keeps few small groups.

const GROUPS_PER_TIER = 8;
const MAX_GROUPS = 512;

const NEXT_GROUPS = `
with small as (
  select id, first_time, events, payload_bytes,
    dense_rank() over (order by floor(ln(events + 0.5) / ln(${GROUPS_PER_TIER})), day desc, opensearch_index, extensions) as kind
  from events.row_group where is_small
), next as (
  select id, sum(events) over ordered as total_events, sum(payload_bytes) over ordered - payload_bytes as earlier_bytes
  from small where kind = (
    select kind from small group by kind having count(*) >= ${GROUPS_PER_TIER} or sum(events) >= ${SMALL_EVENTS} order by kind limit 1)
  window ordered as (order by first_time, id) order by first_time, id limit ${MAX_GROUPS}
)
select ${GROUP_COLUMNS} from events.row_group
where id = any(array(select id from next where total_events <= ${2 * SMALL_EVENTS} and earlier_bytes <= ${STEP_BYTES}))
order by first_time, id`;

/** Joins some small groups from their columns alone, unless another process holds the lock. Returns whether it did. */
export function joinSmallGroups(db: Database): Promise<boolean> {
  return transaction(db, async (tx) => {
    if (!(await tryLockGroups(tx))) return false;
    const { rows: offered } = await tx.query<StoredGroup>({ text: NEXT_GROUPS });
    if (offered.length === 0) return false;
    const groups = takeWithinLimits(offered);
    const isFull = groups.length < offered.length || groups.length === 1;
    await insertGroup(tx, { ...(await joinGroups(groups)), isFull });
    await tx.query({
      text: "update events.row_group set replaced_at = now(), is_small = false where id = any($1::uuid[])",
      values: [groups.map(({ id }) => id)],
    });
    return true;
  });
}

/** The first group, and as many of the next as keep the limits of one group together with it. */
function takeWithinLimits(groups: readonly StoredGroup[]): readonly StoredGroup[] {
  const paths = new Set<string>();
  const elementsByList = new Map<string, number>();
  let payloadBytes = 0;
  for (const [at, group] of groups.entries()) {
    payloadBytes += Number(group.payload_bytes);
    for (const name of group.payload_names) paths.add(name);
    for (const [name, column] of splitColumns(group, "list"))
      elementsByList.set(name, (elementsByList.get(name) ?? 0) + countElements(column));
    const isTooLarge =
      payloadBytes > STEP_BYTES ||
      paths.size > MAX_PATHS ||
      elementsByList.size > MAX_LIST_PATHS ||
      elementsByList.values().some((elements) => elements > MAX_ELEMENTS);
    if (isTooLarge) return groups.slice(0, Math.max(at, 1));
  }
  return groups;
}
