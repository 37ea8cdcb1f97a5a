import { type TimeBounds } from "#core/filter/time-bounds.ts";
import { subtractAge } from "#core/store/age.ts";
import { DAY_MICROS } from "#core/time-units.ts";
import { ALL, and, between, compareLong, not, or, type Query } from "../opensearch/filter/query.ts";
import { ALL_DAYS, dayOf, indexOfDay } from "../opensearch/index-ranges.ts";
import { MAX_TERM_BYTES } from "../opensearch/mapping.ts";
import { refresh } from "../opensearch/refresh.ts";
import { narrow, search } from "../opensearch/search/view.ts";
import { withSources } from "../opensearch/short/recovery.ts";
import { listIndices } from "../opensearch/catalog/indices.ts";
import { readMove } from "../opensearch/catalog/move.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { formatCount, type MoveContext, oldStore } from "./context.ts";

// Each event was compared when it was written. These checks find those that were left out, or lost since.

const COUNT_TIMEOUT_MS = 30_000;

/** A day on which PostgreSQL has events. */
interface Day {
  readonly name: string;
  readonly times: { readonly from: bigint; readonly before: bigint };
}

/**
 * Compares the stores' numbers of events, one day at a time so that no statement runs for long. It reads all of PostgreSQL's
 * events. Call it while nothing is being copied.
 *
 * @throws OperatorError if they differ.
 */
export async function verifyDays(context: MoveContext, onDay: (day: string) => void): Promise<void> {
  for await (const { name, times } of listDays(context)) {
    onDay(name);
    const { count } = await oldStore.countCopied(context.db, times.from, times.before, MAX_TERM_BYTES);
    assertCount(await countDocuments(context, times, between("time", times)), count, `for ${name}`);
  }
}

/**
 * Like {@link verifyDays}, after the switch. It leaves out the events that were stored since, and those that have expired.
 *
 * @throws OperatorError if OpenSearch has fewer events.
 */
export async function verifyKept(context: MoveContext, onDay: (day: string) => void): Promise<void> {
  const { db, retention } = context;
  // A late event can give an expired day a new index.
  const cutoff = retention ? subtractAge(new Date(), retention).getTime() * 1_000 : -Infinity;
  for await (const { name, times } of listDays(context)) {
    if (times.before <= cutoff) continue;
    onDay(name);
    const { found, count } = await countKept(context, times);
    // Only retention takes an index off the list.
    if (found >= count || indexOfDay(await listIndices(db.pool), dayOf(times.from)) === undefined) continue;
    throw new OperatorError(
      `OpenSearch has only ${formatCount(found)} of the ${formatCount(count)} events that were moved for ${name}, so nothing was deleted. ` +
        "Restore its index from a snapshot, or save the rows of events.moved_event. To delete them anyway, add --accept-loss.",
    );
  }
}

/** Counts a day's moved events in both stores, without the sources that the short retention has removed from that day. */
async function countKept(
  context: MoveContext,
  times: Day["times"],
): Promise<{ readonly found: number; readonly count: number }> {
  const { db } = context;
  const day = Number(times.from / 1_000n);
  const listExpired = async (): Promise<readonly string[]> =>
    (await listShortParts(db))
      .filter(
        ({ from, before, removedBefore = from }) => from <= day && day < Math.min(before, removedBefore),
      )
      .map(({ pattern }) => pattern);
  const expired = await listExpired();
  const { count, lastStoredAt } = await oldStore.countCopied(
    db,
    times.from,
    times.before,
    MAX_TERM_BYTES,
    expired,
  );
  const query = and(
    between("time", times),
    compareLong("stored_at", "<=", lastStoredAt),
    not(or(...expired.map(withSources))),
  );
  const found = await countDocuments(context, times, query);
  const hasMoreExpired = (await listExpired()).length > expired.length;
  return hasMoreExpired ? countKept(context, times) : { found, count };
}

async function* listDays({ db, signal }: MoveContext): AsyncGenerator<Day> {
  // Events that no index can hold have become dead letters.
  const [first, end] = [BigInt(ALL_DAYS.firstDay) * DAY_MICROS, BigInt(ALL_DAYS.endDay) * DAY_MICROS];
  for (let time = await oldStore.nextEventTime(db, first); time !== undefined && time < end;) {
    signal.throwIfAborted();
    const from = BigInt(dayOf(time)) * DAY_MICROS;
    const before = from + DAY_MICROS;
    yield { name: new Date(Number(from / 1_000n)).toISOString().split("T")[0]!, times: { from, before } };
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
  assertCount(await countDocuments(context, {}, ALL), copied, "in all");
  return copied;
}

async function countDocuments(
  { db, cluster, signal }: MoveContext,
  times: TimeBounds,
  query: Query,
): Promise<number> {
  const indices = await listIndices(db.pool);
  const view = narrow({ cluster, db: db.pool, timeoutMs: COUNT_TIMEOUT_MS, indices, signal }, times);
  await refresh(
    cluster,
    view.indices.map(({ name }) => name),
  );
  return (await search(view, { query, track_total_hits: true })).hits?.total?.value ?? 0;
}

function assertCount(found: number, expected: number, scope: string): void {
  if (found === expected) return;
  throw new OperatorError(
    `OpenSearch has ${formatCount(found)} events ${scope}, but should have ${formatCount(expected)}. PostgreSQL is still the store. ` +
      `Run \`${weirCommand("store cancel")}\`, and start the move again.`,
  );
}
