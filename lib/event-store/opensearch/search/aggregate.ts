import { type StoredEvent } from "#core/event.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import {
  type AggregateQuery,
  type AggregateStep,
  type Cursor,
  type CursorsQuery,
} from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";

import { aggregate } from "../../row-groups/aggregate/aggregate.ts";
import { toStoredEvent } from "../document.ts";
import { and, compareLong, or, type Query } from "../filter/query.ts";
import { areGroupsFaster, createGroupSource } from "../groups/source.ts";
import { inBatches, loadSources, ORDERS } from "./hits.ts";
import { scan, SCAN_SIZE } from "./scan.ts";
import { openView, type Reader } from "./view.ts";

/** Implements `EventSearch.aggregate`. */
export async function* aggregateEvents(
  reader: Reader,
  db: Database,
  query: AggregateQuery & { readonly minEvents: number },
  signal?: AbortSignal,
): AsyncGenerator<AggregateStep> {
  const visible = { ...query, filter: restrictFilter(query.filter, query.visibility) };
  const method = (await areGroupsFaster(reader, db, visible, signal)) ? "groups" : "scan";
  yield* aggregate(createGroupSource(reader, db, query, signal), visible, method, signal);
}

/** Each cursor takes three of the 1,024 clauses that a query can have, and the filter needs some too. */
const CURSORS_PER_SEARCH = 64;

/** Implements `EventSearch.eventsAt`. */
export async function* eventsAt(
  reader: Reader,
  { cursors, now, ...query }: CursorsQuery,
  signal?: AbortSignal,
): AsyncGenerator<readonly StoredEvent[]> {
  const filter = restrictFilter(query.filter, query.visibility);
  // Neighbours in time share their indices.
  const sorted = cursors.toSorted((a, b) => Number(a.occurredAt - b.occurredAt));
  for (let done = 0; done < sorted.length; done += CURSORS_PER_SEARCH) {
    const some = sorted.slice(done, done + CURSORS_PER_SEARCH);
    const view = await openView(
      reader,
      { from: some[0]!.occurredAt, before: some.at(-1)!.occurredAt + 1n },
      signal,
    );
    const within = or(...some.map(isAt));
    for await (const { matches } of scan(view, {
      filter,
      now,
      within,
      order: ORDERS.time,
      sizes: [SCAN_SIZE, SCAN_SIZE],
    }))
      for (const batch of inBatches(matches))
        yield (await loadSources(view, batch, "payload")).flatMap((source) =>
          source ? [toStoredEvent(source)] : [],
        );
  }
}

function isAt({ occurredAt, partition, offset }: Cursor): Query {
  return and(
    compareLong("time", "=", occurredAt),
    compareLong("partition", "=", BigInt(partition)),
    compareLong("offset", "=", offset),
  );
}
