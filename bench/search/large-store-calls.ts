import { createTextSearch } from "#core/erasures/text-search.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { type Filter } from "#core/filter/tree.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { accountFor } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Found, scanEvents } from "../../workers/erasures/find.ts";
import { END, GROUP, LOG_PARTITIONS, TOPIC } from "./events.ts";

// The cases of `npm run bench -- large` that call the store directly. The generated events were never in an event log, which
// the audit and tails need, and running workers would change them.

/** One case. It resolves to a few words about its result, and changes nothing. */
interface StoreCall {
  readonly what: string;
  readonly call: (db: Database, events: number) => Promise<string>;
}

/** An erasure by text takes as long for each event, so it is timed only until it has read this many. */
const ERASURE_EVENTS = 100_000;
/** As in server/tail/start.ts. */
const TAIL_LOOK_BACK = 100_000n;

function logEnds(events: number): ReadonlyMap<number, bigint> {
  const endOf = (partition: number): bigint => BigInt(Math.ceil((events - partition) / LOG_PARTITIONS));
  return new Map(Array.from({ length: LOG_PARTITIONS }, (_, partition) => [partition, endOf(partition)]));
}

function filterOf(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error(`The filter ${text} is invalid.`);
  return parsed.value;
}

async function audit(db: Database, events: number): Promise<string> {
  const store = createEventStore(db);
  let stored = 0n;
  for (const [partition, to] of logEnds(events)) {
    const range = { group: GROUP, topic: TOPIC, partition, from: 0n, to, logSince: "-infinity" };
    const accounts = await accountFor(db, store, range, new AbortController().signal);
    if (accounts.unaccounted > 0n) throw new Error(`Partition ${partition} has unaccounted offsets.`);
    stored += accounts.stored;
  }
  return `${stored} events`;
}

async function countText(db: Database, events: number): Promise<string> {
  const text = "lou@example.com";
  const searches = {
    search: createTextSearch(text),
    searchAnywhere: createTextSearch(text, { isAnywhere: true }),
  };
  const query = { ...searches, filter: undefined, now: END, topic: TOPIC, ends: logEnds(events) };
  const store = createEventStore(db);
  const began = performance.now();
  let examined = 0;
  let cursor: Found["next"] = null;
  while (cursor !== undefined && examined < ERASURE_EVENTS) {
    const found: Found = await scanEvents({ store }, query, cursor);
    examined += found.counts.examinedEvents ?? 0;
    cursor = found.next;
  }
  return `${Math.round((1_000 * examined) / (performance.now() - began))} events a second`;
}

function countFilter(text: string): StoreCall["call"] {
  return async (db) => {
    const query = { filter: filterOf(text), now: END, visibility: ALL_EVENTS, order: "time" } as const;
    const { value } = await createEventStore(db).count({ ...query, limit: Number.MAX_SAFE_INTEGER });
    return `${value} events`;
  };
}

function startTail(text: string): StoreCall["call"] {
  return async (db, events) => {
    const query = { filter: filterOf(text), now: END, visibility: ALL_EVENTS, to: logEnds(events) };
    const last = { ...query, count: 100, lookBack: TAIL_LOOK_BACK };
    const { count } = await createEventStore(db).offsetsOfNewest(TOPIC, last);
    return `${count} found`;
  };
}

/** All cases, in the order in which they run. */
export const STORE_CALLS: readonly StoreCall[] = [
  {
    what: "tail: the start at the last 100 of a frequent source",
    call: startTail('source = "/acme/berlin/*"'),
  },
  {
    what: "tail: the start at the last 100 of a rare subject",
    call: startTail('subject = "customers/c-500"'),
  },
  {
    what: "tail: the start at the last 100 of a rare payload value",
    call: startTail('data.customerId = "c-500"'),
  },
  { what: "audit: every offset", call: audit },
  { what: "erasure: the count of a tenant's events", call: countFilter('ext.tenant = "t20"') },
  { what: "erasure: the count of a text", call: countText },
];
