import { type Installation } from "../support/installation.ts";

/** Adds the missing pull subscriptions of s0, s1 and so on, and gives each of them `filter`, with its number for the `%s`. */
export async function subscribe(weir: Installation, count: number, filter: string): Promise<void> {
  await weir.query(`do $$ begin
    update delivery.subscription set filter = format('${filter}', substr(id, 2));
    with made as (
      insert into delivery.subscription (id, description, filter, ordered, retry, destination)
      select 's' || n, '', format('${filter}', n), false, '{"delaysMs": [1000], "statuses": []}', '{"kind": "pull", "leaseMs": 30000, "coalesce": false}'
      from generate_series(0, ${count - 1}) as n on conflict do nothing returning key
    )
    insert into delivery.queue (subscription) select key from made;
    update delivery.subscription_list set version = gen_random_uuid();
  end $$`);
}
