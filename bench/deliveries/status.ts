import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

import { QUEUE_SETTINGS } from "#postgres/subscriptions/queue.ts";

import * as current from "../../server/status/subscriptions.ts";
import { checkOutReleased } from "../../test/support/programs/released.ts";
import { install } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { currentVersion, VERSION_OPTIONS } from "../support/versions.ts";
import { openBulkDatabase } from "./platform.ts";

// `npm run bench -- status`: the status checks of this checkout and of a release take turns on one database, which grows from
// case to case. Nothing is delivered meanwhile.

const subscribe = (id: string, count: number): string => `
with added as (
  insert into delivery.subscription (id, description, filter, ordered, retry, destination)
  select ${id}, '', '', false, '{}', '{"kind": "webhook"}' from generate_series(1, ${count}) as n returning key)
insert into delivery.queue (subscription, last_success_at)
select key, now() - case when key <= 10 or key % 10 = 0 then interval '0' else interval '1 d' end from added`;

const queue = (count: number, due: string): string => `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, created_at, queued_at, due_at, not_before)
select key, '/bench', n, queued, gen_random_uuid(), 600, queued, queued, ${due}, ${due}
from delivery.subscription, generate_series(1, ${count}) as n, lateral (select now() - interval '1 d' + n * interval '1 ms' as queued) as times
where id = 'service-1'`;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      rounds: { type: "string", default: "15" },
    },
  });
  using checkout = await checkOutReleased(values.against);
  const released = (await import(
    pathToFileURL(join(checkout.root, "server/status/subscriptions.ts")).href
  )) as typeof current;
  await using weir = await install(
    await currentVersion(),
    undefined,
    { WEIR_WORKER_ROLES: "persist" },
    { serve: true },
  );
  await using db = openBulkDatabase(weir.databaseUrl, QUEUE_SETTINGS);
  const { signal } = new AbortController();

  async function compare(
    what: string,
    setUp: string,
    check: keyof typeof current,
    calls: number,
  ): Promise<void> {
    await db.pool.query(setUp);
    await db.pool.query("vacuum analyze");
    const timeOf = (version: typeof current) => async () =>
      (await timed(calls, () => version[check](db, signal))) / calls;
    const results = await alternate(positive(values, "rounds"), {
      ours: timeOf(current),
      theirs: timeOf(released),
    });
    printRatio({ what, unit: "ms", target: { atMost: 1.1 }, whose: `at ${values.against}`, ...results });
  }

  await compare("10 idle subscriptions", subscribe("'service-' || n", 10), "checkSubscriptions", 10);
  await compare(
    "a million scheduled deliveries",
    queue(1_000_000, "queued + '2 d'"),
    "checkSubscriptions",
    10,
  );
  await compare("100,000 late deliveries", queue(100_000, "queued"), "checkSubscriptions", 2);
  await compare(
    "100,000 tenants, a tenth of them active",
    subscribe("'tenant-' || n || '/hook'", 100_000),
    "checkTenants",
    1,
  );
}
