import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { ALL, between } from "../opensearch/filter/query.ts";
import { ALL_DAYS, DAY_MICROS, dayOf } from "../opensearch/index-ranges.ts";
import { MAX_TERM_BYTES } from "../opensearch/mapping.ts";
import { refresh } from "../opensearch/refresh.ts";
import { narrow, search } from "../opensearch/search/view.ts";
import { listIndices } from "../opensearch/catalog/indices.ts";
import { readMove } from "../opensearch/catalog/move.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { formatCount, type MoveContext, oldStore } from "./context.ts";

// Each event was compared when it was written. These checks find those that were left out, or lost since.

const COUNT_TIMEOUT_MS = 30_000;

/**
 * Compares the stores' numbers of events, one day at a time so that no statement runs for long. It reads all of PostgreSQL's
 * events. Call it while nothing is being copied.
 *
 * @throws OperatorError if they differ.
 */
export async function verifyDays(context: MoveContext, onDay: (day: string) => void): Promise<void> {
  const { db, signal } = context;
  // Events that no index can hold have become dead letters.
  const [first, end] = [BigInt(ALL_DAYS.firstDay) * DAY_MICROS, BigInt(ALL_DAYS.endDay) * DAY_MICROS];
  for (let time = await oldStore.nextEventTime(db, first); time !== undefined && time < end;) {
    signal.throwIfAborted();
    const from = BigInt(dayOf(time)) * DAY_MICROS;
    const before = from + DAY_MICROS;
    const day = new Date(Number(from / 1_000n)).toISOString().split("T")[0]!;
    onDay(day);
    const expected = await oldStore.countCopied(db, from, before, MAX_TERM_BYTES);
    await assertCount(context, { from, before }, expected, `for ${day}`);
    time = await oldStore.nextEventTime(db, before);
  }
}

/**
 * Checks quickly that OpenSearch has as many events as were copied, and returns their number.
 *
 * @throws OperatorError if it does not.
 */
export async function verifyTotal(context: MoveContext): Promise<number> {
  const { copied } = (await readMove(context.db.pool))!;
  await assertCount(context, undefined, copied, "in all");
  return copied;
}

async function assertCount(
  { db, cluster, signal }: MoveContext,
  times: TimeBounds | undefined,
  expected: number,
  scope: string,
): Promise<void> {
  const indices = await listIndices(db.pool);
  const view = narrow({ cluster, db: db.pool, timeoutMs: COUNT_TIMEOUT_MS, indices, signal }, times ?? {});
  await refresh(
    cluster,
    view.indices.map(({ name }) => name),
  );
  const query = times === undefined ? ALL : between("time", times);
  const found = (await search(view, { query, track_total_hits: true })).hits?.total?.value ?? 0;
  if (found === expected) return;
  throw new OperatorError(
    `OpenSearch has ${formatCount(found)} events ${scope}, but should have ${formatCount(expected)}. PostgreSQL is still the store. ` +
      `Run \`${weirCommand("store cancel")}\`, and start the move again.`,
  );
}
