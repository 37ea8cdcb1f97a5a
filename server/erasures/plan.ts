import {
  type ErasureCounts,
  type ErasureQuery,
  eventItem,
  EXAMPLES,
  MAX_UNCONFIRMED,
} from "#core/erasures/erasure.ts";
import { type Continuation } from "#core/store/search.ts";
import { type EventReader } from "#core/store/store.ts";
import { type FullKey } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import { judgeDeadLetters } from "#event-log/dead-letters/erased.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";
import { type DeadLetterCursor, selectAllDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { matchKeptEvents } from "#postgres/erasures/kept-events.ts";

import { type AdminContext } from "../context.ts";
import { toReadError } from "../rpc/read-errors.ts";

/** What counting for an erasure needs. */
export type PlanContext = AdminContext<
  "config" | "readDatabase" | "storeOn" | "eventLog" | "persist" | "deadLettersTopic"
>;

/** How many events a count reads at once. */
export const PAGE_SIZE = 1_000;
/** A limit of pages, not of time, so that a dry run and its confirmation count the same. */
const MAX_KEPT_PAGES = 200;

/** How many events match, and the names of the first. */
interface Counted {
  readonly events: number;
  readonly examples: string[];
}

/** Counts the matches among the stored events and the first kept ones. */
export async function countEvents(
  server: PlanContext,
  query: ErasureQuery,
  signal: AbortSignal,
): Promise<Counted> {
  const stored = await countStored(server.storeOn(server.readDatabase), query, signal);
  const kept: string[] = [];
  let after: FullKey | undefined;
  for (let pages = 0; pages < MAX_KEPT_PAGES; pages += 1) {
    signal.throwIfAborted();
    const { items, next } = await matchKeptEvents(server.adminDatabase, query, after);
    kept.push(...items.map(({ name }) => name));
    if ((after = next) === undefined) break;
  }
  return { events: stored.events + kept.length, examples: [...stored.examples, ...kept].slice(0, EXAMPLES) };
}

/** Above {@link MAX_UNCONFIRMED} matches, it may count some that are erased already. */
async function countStored(
  store: EventReader,
  { filter, now }: ErasureQuery,
  signal: AbortSignal,
): Promise<Counted> {
  const query = { filter, now, visibility: ALL_EVENTS, order: "time" } as const;
  const examples: string[] = [];
  let [events, erased] = [0, 0];
  let next: Continuation | undefined;
  try {
    do {
      const page = await store.page(
        { ...query, after: next?.after, hint: next?.hint, size: PAGE_SIZE },
        signal,
      );
      const whole = page.events.filter(({ eraseTime }) => eraseTime === undefined);
      examples.push(...whole.slice(0, EXAMPLES - examples.length).map((each) => eventItem(each).name));
      events += whole.length;
      erased += page.events.length - whole.length;
      ({ next } = page);
    } while (next !== undefined && events + erased <= MAX_UNCONFIRMED);
    if (next === undefined) return { events, examples };
    const all = await store.count({ ...query, limit: Number.MAX_SAFE_INTEGER }, signal);
    return { events: all.value - erased, examples };
  } catch (error) {
    throw toCountError(error, store.adviceFor(query));
  }
}

/** The error for a caller whose matches could not be read, with the store's advice for the query. */
export function toCountError(error: unknown, advice: string): unknown {
  return toReadError(error, undefined, `${advice} You can erase one range of time after another.`) ?? error;
}

/** Counts the dead letters that match. Those that it has no time for count as unexamined. */
export async function countMatchingDeadLetters(
  { adminDatabase: database, config, eventLog, persist, deadLettersTopic }: PlanContext,
  query: ErasureQuery,
  signal: AbortSignal,
): Promise<ErasureCounts> {
  const until = performance.now() + config.admin.deadLetterScanMs;
  const reader = createDeadLetterBulkReader(eventLog.admin, deadLettersTopic);
  const of = { ...persist, letterTopic: deadLettersTopic.name };
  let [deadLetters, undecided, judged] = [0, 0, 0];
  let after: DeadLetterCursor | undefined;
  do {
    signal.throwIfAborted();
    const page = await judgeDeadLetters(
      database,
      reader,
      query,
      await selectAllDeadLetters(database, of, after),
      until,
    );
    deadLetters += page.matches.length;
    undecided += page.undecided;
    judged += page.count;
    after = page.next;
  } while (after !== undefined && performance.now() < until);
  if (after === undefined) return { deadLetters, unexaminedDeadLetters: undecided };
  const { partitions, foreign } = await countDeadLetters(database, of);
  const total = Number(partitions.reduce((sum, each) => sum + each.deadLetters, foreign));
  return { deadLetters, unexaminedDeadLetters: undecided + Math.max(0, total - judged) };
}
