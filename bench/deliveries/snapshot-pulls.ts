import { setTimeout as sleep } from "node:timers/promises";

import pg from "pg";

import { createWeirClient } from "../../sdk/node.ts";
import { install } from "../support/installation.ts";
import { printRow } from "../support/report.ts";
import { currentVersion } from "../support/versions.ts";
import { addressOf } from "./consumers.ts";
import { openBulkDatabase } from "./platform.ts";

// `npm run bench -- consume --only snapshot`: the buffers that all of Weir reads for an event, with and without a long-running transaction.

const FINISHED = 100_000;
const PER_SECOND = 20;
const KEYS = 100;
/** Long enough for a worker to notice the snapshot, and for PostgreSQL's sessions to report their counts. */
const SETTLE_SECONDS = 12;

const KINDS = {
  plain: {},
  ordered: { ordered: true },
  "in turns": { fairBy: "subject" },
} as const;

// They take the keys and groups of the real deliveries, and pass through the same states.
const finish = (id: string): string => `
with keys as (
  select distinct subscription, order_key, group_key from delivery.delivery
  where subscription = (select key from delivery.subscription where id = '${id}'))
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, order_key, group_key)
select subscription, '/finished', n, now(), gen_random_uuid(), 0, order_key, group_key
from keys, generate_series(1, ${FINISHED} / (select count(*) from keys)) as n order by n;
update delivery.delivery set leased_at = now(), due_at = now() + '1 s' where source = '/finished' and stored_at = now();
update delivery.delivery set state = 'DELIVERED', leased_at = null, due_at = null, finished_at = now()
where source = '/finished' and stored_at = now()`;

const BUFFERS = "select blks_hit + blks_read from pg_stat_database where datname = current_database()";

/** Measures each kind of pull subscription for `seconds`, before and after many deliveries finish beside an open snapshot. */
export async function comparePullsBesideSnapshot(seconds: number): Promise<void> {
  // Buffers do not depend on the machine's speed, so the kinds run at once.
  await Promise.all(Object.entries(KINDS).map(([kind, settings]) => compare(kind, settings, seconds)));
}

async function compare(
  kind: string,
  settings: { ordered?: boolean; fairBy?: string },
  seconds: number,
): Promise<void> {
  await using weir = await install(await currentVersion(), undefined);
  await using db = openBulkDatabase(weir.databaseUrl);
  const client = createWeirClient(addressOf(weir));
  // It would count as Weir's reading, at times of its own choice.
  await db.pool.query("alter table delivery.delivery set (autovacuum_enabled = false)");
  const { ordered = false, ...value } = settings;
  const id = "bench";
  await weir.clients.subscriptions.createSubscription({
    subscriptionId: id,
    subscription: { filter: `source = "/${id}"`, ordered, destination: { case: "pull", value } },
  });
  const stop = new AbortController();
  let [published, handled] = [0, 0];
  const consuming = client.consume(id, () => void (handled += 1), { signal: stop.signal });

  const publishFor = (duration: number) =>
    Promise.all(
      Array.from({ length: duration * PER_SECOND }, async (_, nth) => {
        await sleep((nth * 1_000) / PER_SECOND);
        await client.publish({ source: `/${id}`, type: "order.placed", subject: `${published++ % KEYS}` });
      }),
    );
  async function measure(): Promise<number> {
    await publishFor(SETTLE_SECONDS);
    const [buffers, before] = [await weir.count(BUFFERS), handled];
    await publishFor(seconds);
    return Math.round(((await weir.count(BUFFERS)) - buffers) / (handled - before));
  }

  const usual = await measure();
  const dump = new pg.Client(weir.databaseUrl);
  await dump.connect();
  await dump.query("begin isolation level repeatable read; select");
  await db.pool.query(finish(id));
  await db.pool.query("select pg_stat_force_next_flush()");
  await publishFor(SETTLE_SECONDS / 2);
  const beside = await measure();
  stop.abort();
  await Promise.all([consuming, dump.end()]);
  printRow({
    what: `buffers for an event that is pulled ${kind}, after ${FINISHED.toLocaleString("en")} deliveries during a long-running transaction`,
    measured: `${beside} buffers`,
    baseline: `${usual} buffers`,
    ratio: (beside / usual).toFixed(1),
    target: "≤ 3",
    isMet: beside <= 3 * usual,
  });
}
