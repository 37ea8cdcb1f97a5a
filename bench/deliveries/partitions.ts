import { setTimeout as sleep } from "node:timers/promises";

import { createEventStore } from "#event-store/postgres/index.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";

import { cloudEvent } from "../../sdk/node.ts";
import { type Installation, install } from "../support/installation.ts";
import { privateMebibytes } from "../support/process-usage.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { currentVersion } from "../support/versions.ts";
import { openBulkDatabase } from "./platform.ts";

/** Those of a new installation, of a retention of 30 days, and of ten years. */
const COUNTS = [9, 39, 129] as const;
const NEW_COUNT = COUNTS[0];
const CALLS = 100;
const CONDITIONS = ['type = "order"', 'source = "/bench"', 'subject = "a"', "data.total > 1", "parcel"];
/** Every combination of the conditions, each of which has statements of its own. */
const FILTERS = Array.from({ length: 2 ** CONDITIONS.length }, (_, bits) =>
  CONDITIONS.filter((_each, index) => bits & (1 << index)).join(" AND "),
);
const BACKENDS = `select array_agg(pid) from pg_stat_activity
  where backend_type = 'client backend' and pid <> pg_backend_pid() and application_name <> 'weir bench'`;

/** Compares reading a delivery with its event among few and many table partitions, and measures PostgreSQL's memory. */
export async function comparePartitions(rounds: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const reads: Record<string, () => Promise<number>> = {};
  for (const count of COUNTS) {
    const weir = stack.use(await install(await currentVersion(), undefined, {}, { serve: true }));
    const db = stack.use(openBulkDatabase(weir.databaseUrl, PULL_SETTINGS));
    for (let added = 0; added < count - NEW_COUNT; added++)
      await ensureMonthlyPartition(
        db,
        new Date(Date.UTC(2000, added)).toISOString().slice(0, "YYYY-MM".length),
      );
    // A connection counts the partitions when it opens.
    await weir.query(`select count(pg_terminate_backend(pid, 5000)) from unnest((${BACKENDS})) as pid`);
    await sleep(3_000);
    const peak = await useAndMeasure(weir);
    process.stdout.write(
      `${count} partitions: PostgreSQL's connections have up to ${Math.round(peak)} MiB of their own\n`,
    );
    const key = await weir.count("select key from delivery.subscription where id = 'waiting'");
    const store = createEventStore(db);
    const read = async (): Promise<void> => {
      const [batch] = await readDue(db.pool, store, [{ key, limit: 1, from: FRONT, skip: [] }]);
      if (batch!.ready.length !== 1) throw new Error("The delivery was not read.");
    };
    reads[count] = async () => (1_000 * (await timed(CALLS, read))) / CALLS;
  }
  const results = await alternate(rounds, reads);
  for (const count of COUNTS.slice(1))
    printRatio({
      what: `reading a delivery with its event among ${count} partitions`,
      unit: "µs",
      target: { atMost: 1.5 },
      ours: results[count]!,
      theirs: results[NEW_COUNT]!,
      whose: `among ${NEW_COUNT}`,
    });
}

/** Publishes, pulls and searches. Returns the most private memory that Weir's connections had together, in MiB. */
async function useAndMeasure(weir: Installation): Promise<number> {
  const { ingest, search, subscriptions, deliveries } = weir.clients;
  const subscription = { filter: 'source = "/bench"', destination: { case: "pull", value: {} } } as const;
  for (const subscriptionId of ["pulled", "waiting"])
    await subscriptions.createSubscription({ subscriptionId, subscription });
  let peak = 0;
  for (const [index, filter] of FILTERS.entries()) {
    const event = { id: String(index), source: "/bench", type: "order", subject: "a", time: new Date() };
    await ingest.createEvent({ event: cloudEvent({ ...event, data: { total: 2, note: "parcel" } }) });
    await Promise.all([
      deliveries.pullDeliveries({ subscription: "subscriptions/pulled" }),
      search.searchEvents({ filter }),
      search.searchEvents({ filter, orderBy: "time" }),
    ]);
    peak = Math.max(peak, privateMebibytes((await weir.query(BACKENDS)) as number[]));
  }
  return peak;
}
