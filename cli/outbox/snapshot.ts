import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";

import { shellQuote } from "../../lib/frontend/shell.ts";
import { outboxUrlOf } from "../command/connection.ts";
import { stopOnSignals } from "../command/stop.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";
import { formatBar, formatCount, formatRate, plural, showProgress } from "../output/progress.ts";
import { reportFailure, sqlStateOf, withDatabase } from "./database.ts";

/** The options of `weir outbox snapshot`. */
export interface SnapshotOptions {
  readonly after?: string;
  readonly chunkSize: number;
}

interface Chunk {
  /** Where the next chunk starts, or null after the last one. */
  readonly next: string | null;
  readonly rows: number;
}

/** The SQLSTATEs of a lock timeout, a deadlock and a row that moved to another partition. */
const BUSY = new Set(["55P03", "40P01", "40001"]);
const RETRY_DELAY_MS = 500;
/** How long one chunk is retried. */
const RETRY_MS = 600_000;
/** How often the position is printed, for a run that is killed. */
const POSITION_INTERVAL_MS = 10_000;
/** The SQLSTATEs of a missing schema and a missing function. */
const NOT_INSTALLED = new Set(["3F000", "42883"]);

const ESTIMATE = `
  select coalesce(sum(greatest(reltuples, 0)), 0)::float8 as rows from pg_class
  where relkind = 'r' and (oid = $1::regclass or oid in (select relid from pg_partition_tree($1::regclass)))`;

/** Records an event for each existing row of a watched table, one transaction per chunk. Resolves with the exit code. */
export async function snapshot(options: SnapshotOptions, table: string, given?: string): Promise<number> {
  const url = outboxUrlOf(given);
  using stop = stopOnSignals();
  let [after, recorded] = [options.after ?? null, 0];
  const resumeAdvice = (): string =>
    `Recorded ${plural(recorded, "row")}. To continue from here, add --after ${shellQuote(after!)}`;
  try {
    await withDatabase("snapshot", url, async (client) => {
      const estimate = (await client.query<{ rows: number }>(ESTIMATE, [table])).rows[0]!.rows;
      const began = Date.now();
      let printedAt = began;
      using progress = showProgress(process.stderr, () => {
        const bar = estimate > recorded ? `${formatBar(recorded, estimate)}  ` : "";
        return `${bar}${formatCount(recorded)} rows  ${formatRate(recorded, Date.now() - began)}`;
      });
      const say = (line: string): void => {
        progress.clear();
        process.stderr.write(`${withoutControls(line)}\n`);
      };
      do {
        const values = [table, after, options.chunkSize];
        const chunk = await retryWhileBusy(() => recordChunk(client, values), say, stop.signal);
        [after, recorded] = [chunk.next, recorded + chunk.rows];
        if (after === null || Date.now() - printedAt < POSITION_INTERVAL_MS) continue;
        printedAt = Date.now();
        say(resumeAdvice());
      } while (after !== null);
    });
  } catch (error) {
    const upgrade = NOT_INSTALLED.has(sqlStateOf(error)) ? ["Run `weir outbox install` first."] : [];
    reportFailure(
      "snapshot",
      error,
      ...upgrade,
      ...(after === (options.after ?? null) ? [] : [resumeAdvice()]),
    );
    return stop.signal.aborted ? 1 : 3;
  }
  await openOutput().write(`Recorded ${plural(recorded, "row")}. The snapshot is complete.\n`);
  return 0;
}

async function recordChunk(client: pg.Client, values: unknown[]): Promise<Chunk> {
  await client.query("begin isolation level read committed");
  try {
    const result = await client.query<Pick<Chunk, "next">>(
      "select weir.snapshot_table($1, $2, $3) as next",
      values,
    );
    const count = await client.query<Pick<Chunk, "rows">>(
      "select current_setting('weir.snapshot_rows')::int4 as rows",
    );
    await client.query("commit");
    return { ...result.rows[0]!, ...count.rows[0]! };
  } catch (error) {
    await client.query("rollback").catch(() => undefined);
    throw error;
  }
}

async function retryWhileBusy(
  attempt: () => Promise<Chunk>,
  say: (line: string) => void,
  signal: AbortSignal,
): Promise<Chunk> {
  const deadline = Date.now() + RETRY_MS;
  for (let failures = 0; ; failures += 1) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (!BUSY.has(sqlStateOf(error)) || Date.now() > deadline) throw error;
      if (failures === 1) say("Waiting for another transaction, which has locked a row of the next chunk.");
      await sleep(RETRY_DELAY_MS);
    }
  }
}
