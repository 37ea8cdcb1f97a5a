import { type Task } from "#core/store/maintenance.ts";
import { isLockTimeout, isUndefinedObject } from "#postgres/db/errors.ts";
import { type Statement } from "#postgres/db/pipeline.ts";
import { type Database } from "#postgres/db/pool.ts";
import { pipelinedTransaction } from "#postgres/db/tx.ts";

import { leavesOf } from "../partitions/catalog.ts";
import { listIndexOptionChanges } from "../partitions/index-options.ts";

/** Writers queue behind a request for an index's lock, and a longer wait for a table's would cancel its autovacuum. */
const LOCK_TIMEOUT_MS = 100;
/** Searches and writers wait for each timeout, so a round ends after this many. */
const MAX_LOCK_TIMEOUTS = 5;
/** The `pages_per_range` of events.event_receive_idx. */
const RANGE_PAGES = 128;
/** One statement reads at most this many ranges, of 1 MiB each. */
const STEP_RANGES = 256;

// The last range is left out until it is full, because every insert into a summarized range would update its summary.
const LIST_BRIN_INDEXES = `
select leaf.oid as index, pg_relation_filenode(leaf.oid) as file, indrelid::regclass::text as table,
  coalesce(pg_relation_size(indrelid) / current_setting('block_size')::int / ${RANGE_PAGES}, 0)::int as ranges
from ${leavesOf("'events.event_receive_idx'::regclass")} join pg_index on indexrelid = leaf.oid`;

// It skips the ranges that have a summary.
const SUMMARIZE = `
select sum(brin_summarize_range($1::oid, range::int8 * ${RANGE_PAGES})) from generate_series($2::int, $3::int - 1) as range`;

interface BrinIndex {
  readonly index: number;
  /** Changes when the index is rebuilt. */
  readonly file: number;
  /** Quoted, and safe to interpolate into SQL. */
  readonly table: string;
  /** The table's full block ranges. */
  readonly ranges: number;
}

/**
 * The tasks that set the index options of existing table partitions, and summarize the new block ranges of their BRIN
 * indexes. A table that is in use waits for a later round.
 */
export function createIndexTasks(db: Database): readonly Task[] {
  /** The number of ranges that are known to be summarized, by the index's file. */
  let summarized = new Map<number, number>();

  /** Returns false if a table is locked or has been dropped. */
  async function attempt(statements: readonly Statement[]): Promise<boolean> {
    try {
      await pipelinedTransaction(
        db,
        async (tx) => {
          for (const statement of statements) tx.defer(statement);
        },
        { lockTimeoutMs: LOCK_TIMEOUT_MS },
      );
      return true;
    } catch (error) {
      if (isLockTimeout(error) || isUndefinedObject(error)) return false;
      throw error;
    }
  }

  async function setOptions(_now: Date, signal: AbortSignal): Promise<void> {
    let timeouts = 0;
    for (const text of await listIndexOptionChanges(db.pool, "event")) {
      if (signal.aborted || timeouts === MAX_LOCK_TIMEOUTS) return;
      if (!(await attempt([{ text }]))) timeouts += 1;
    }
  }

  async function summarizeIndex(
    { index, file, table, ranges }: BrinIndex,
    signal: AbortSignal,
  ): Promise<void> {
    const lock = { text: `lock table ${table} in share update exclusive mode` };
    for (let from = summarized.get(file)!; from < ranges && !signal.aborted; from += STEP_RANGES) {
      const to = Math.min(from + STEP_RANGES, ranges);
      if (!(await attempt([lock, { text: SUMMARIZE, values: [index, from, to] }]))) return;
      summarized.set(file, to);
    }
  }

  async function summarize(_now: Date, signal: AbortSignal): Promise<void> {
    const { rows } = await db.pool.query<BrinIndex>({ name: "indexes.list-brin", text: LIST_BRIN_INDEXES });
    summarized = new Map(rows.map(({ file }) => [file, summarized.get(file) ?? 0]));
    for (const each of rows) await summarizeIndex(each, signal);
  }

  return [
    { name: "setting index options", everyMs: 0, run: setOptions },
    { name: "summarizing block ranges", everyMs: 0, run: summarize },
  ];
}
