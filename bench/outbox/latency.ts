import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { type Platform } from "../../test/faults/platform.ts";
import { openPool } from "../../test/support/postgres/query.ts";
import { describeLoad } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";
import { holdBackVacuum, PAYLOAD } from "./application.ts";

/** Both commit times come from PostgreSQL, so nothing has to poll during the measurement. */
export const LATENCY_POSTGRES_SETTINGS: Readonly<Record<string, string>> = { track_commit_timestamp: "on" };

/** The rate at which events are recorded. */
export const EVENTS_PER_SECOND = 100;

const WARM_UP_ROUNDS = 3;

const COMMIT_MS = "date_part('epoch', pg_xact_commit_timestamp(xmin)) * 1000 as time";

/** Reports the time from an application's commit to the commit of the stored event, with NOTIFY and with polling. */
export async function reportLatency(platform: Platform, seconds: number, deadRows: number): Promise<void> {
  await using application = openPool(platform.applicationUrl, 8);
  await using weir = openPool(platform.databaseUrl, 1);
  await application.query("create table orders (id text primary key, source text not null)");

  async function measure(count: number): Promise<number[]> {
    const source = `/shop/${randomUUID()}`;
    const recording = Array.from({ length: count }, async (_, index) => {
      await sleep((index * 1_000) / EVENTS_PER_SECOND);
      await application.query(
        `with placed as (insert into orders values (gen_random_uuid(), $1) returning id)
        select weir.record_event('order.placed', $1, $2, id, id) from placed`,
        [source, PAYLOAD],
      );
    });
    await Promise.all(recording);
    const read = async (pool: typeof weir, table: string): Promise<{ id: string; time: number }[]> =>
      (await pool.query(`select id, ${COMMIT_MS} from ${table} where source = $1`, [source])).rows;
    const committed = new Map((await read(application, "orders")).map(({ id, time }) => [id, time]));
    for (const deadline = Date.now() + 60_000; Date.now() < deadline; await sleep(200)) {
      const stored = await read(weir, "events.event");
      if (stored.length === count) return stored.map(({ id, time }) => time - committed.get(id)!);
    }
    throw new Error("The recorded events were not stored within a minute.");
  }

  async function report(mode: string): Promise<void> {
    // The dead rows of an hour appear at once, and the relay needs a few claims to move its positions past them.
    for (let round = 0; round < WARM_UP_ROUNDS; round += 1) await measure(EVENTS_PER_SECOND);
    const latencies = await measure(seconds * EVENTS_PER_SECOND);
    const [p50, p99] = [0.5, 0.99].map((share) => percentile(latencies, share).toFixed(0).padStart(5));
    process.stdout.write(`          p50 ${p50} ms, p99 ${p99} ms  ${mode}\n`);
  }

  process.stdout.write(`        commit to stored at ${EVENTS_PER_SECOND} events/s (no target)\n`);
  await report("NOTIFY");
  {
    await using _transaction = await holdBackVacuum(platform.applicationUrl, deadRows);
    await report(
      `NOTIFY, with an open transaction that keeps ${deadRows.toLocaleString("en")} dead rows from vacuum`,
    );
  }
  await application.query("vacuum weir.outbox");
  await application.query("select weir.set_notify(false)");
  await report("polling at the default interval");
  await platform.restartWorker({ WEIR_OUTBOX_LISTEN: "false", WEIR_OUTBOX_POLL: "50ms" });
  await report("polling every 50 ms");
  process.stdout.write(`          load      ${describeLoad()}\n\n`);
}
