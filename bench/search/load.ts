import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

import { type Database } from "#postgres/db/pool.ts";

import type { LoadOptions, LoadReport } from "./load-task.ts";
import { END, GROUP, LOG_PARTITIONS } from "./events.ts";
import { type SearchStore } from "./store.ts";

/** The load counts as steady after this many events. */
const FIRST = 50_000;

/** The number of events stored, and the rate per second since the work began. */
export interface LoadProgress {
  readonly stored: number;
  readonly rate: number;
}

/**
 * Runs `work` while another process stores newer events as fast as it can, merges terms and computes rollups. The
 * additional events are removed afterwards.
 *
 * @param work receives a function that reports the load's progress.
 */
export async function underLoad(
  store: SearchStore,
  rows: number,
  work: (progress: () => LoadProgress) => Promise<void>,
): Promise<void> {
  await using db = store.open({});
  await removeLoad(db, rows);
  const child = fork(join(import.meta.dirname, "load-task.ts"));
  const exited = once(child, "exit");
  try {
    child.send({ url: store.url, rows } satisfies LoadOptions);
    let stored = 0;
    const going = new Promise<void>((resolve) =>
      child.on("message", (report: LoadReport) => {
        stored = report.stored;
        if (stored >= FIRST) resolve();
      }),
    );
    await Promise.race([going, exited.then(failed)]);
    const [first, began] = [stored, performance.now()];
    const progress = (): LoadProgress => ({
      stored,
      rate: ((stored - first) * 1_000) / (performance.now() - began),
    });
    await Promise.race([exited.then(failed), work(progress)]);
  } finally {
    child.kill();
    await exited;
    await removeLoad(db, rows);
  }
}

function failed(): never {
  throw new Error("The process that stores events has exited.");
}

/** Removes every trace of the load. */
async function removeLoad(db: Database, rows: number): Promise<void> {
  const { rows: later } = await db.pool.query<{ name: string }>({
    text: `select inhrelid::regclass::text as name from pg_inherits join pg_class on pg_class.oid = inhrelid
      where inhparent = 'events.event'::regclass and relname >= $1 and relname ~ '^event_2'`,
    values: [`event_${new Date(END).toISOString().slice(0, 7).replace("-", "_")}`],
  });
  const partitions = later.map(({ name }) => name);
  await db.pool.query(`truncate ${partitions.join(", ")}`);
  await db.pool.query("delete from pg_statistic where starelid = any($1::regclass[])", [partitions]);
  await db.pool.query("select pg_stat_reset_single_table_counters(unnest($1::regclass[]))", [partitions]);
  await db.pool.query("delete from events.rollup where hour >= $1", [new Date(END)]);
  await db.pool.query("delete from events.row_group where day >= $1", [new Date(END)]);
  for (let partition = 0; partition < LOG_PARTITIONS; partition++) {
    const next = Math.ceil((rows - partition) / LOG_PARTITIONS);
    await db.pool.query(
      "update consumer.checkpoint set next_offset = $3, high_water = $3 where group_id = $1 and partition = $2",
      [GROUP, partition, next],
    );
    // The last events before the load may share a row group with it.
    await db.pool.query(
      "update events.rollup_era set next_offset = $2, grouped_offset = least(grouped_offset, $2) where partition = $1",
      [partition, next],
    );
  }
}
