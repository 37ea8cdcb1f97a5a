import type pg from "pg";

import { type ErasedItem, type ErasureQuery, eventItem, isMatch } from "#core/erasures/erasure.ts";
import { type Containing } from "#core/erasures/scan.ts";
import { createTextSearch } from "#core/erasures/text-search.ts";
import { type StoredEvent } from "#core/event.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Tx } from "../db/tx.ts";
import { addFound, type ErasureRow, IS_SEARCHING } from "./erasures.ts";
import { findItemsIn } from "./list.ts";

type Request = Pick<ErasureRow, "filter" | "scan" | "endOffsets"> & { readonly startedAt: bigint | string };
type Row = Request & Pick<ErasureRow, "startedBy"> & { readonly id: string };

/** Reads the erasures that new events are checked against. Pass its result to {@link withholdErased}. */
export const RUNNING_ERASURES: Statement = {
  name: "erasures.running",
  text: `select id, filter, scan, end_offsets as "endOffsets", ${microsSql("started_at")} as "startedAt", started_by as "startedBy"
    from admin.erasure where ${IS_SEARCHING} order by id`,
};

/**
 * Lists the new events that a running erasure has to erase, in the transaction that stores them, and returns the others, which
 * get deliveries. What is listed is erased even if the erasure is cancelled.
 */
export async function withholdErased(
  tx: Tx,
  events: readonly StoredEvent[],
  { rows }: pg.QueryResult<Row>,
): Promise<readonly StoredEvent[]> {
  let rest = events;
  for (const erasure of rows) {
    // An erasure without a filter has its items from the start, but `createListCheck` may not have seen them yet.
    const isList = erasure.filter === null;
    const found = isList ? await findItemsIn(tx, rest.map(eventItem)) : match(erasure, rest);
    const items = found.filter((item) => item !== undefined);
    if (items.length > 0 && (await addFound(tx, BigInt(erasure.id), items, isList ? 0 : items.length)))
      rest = rest.filter((_, index) => found[index] === undefined);
  }
  return rest;
}

function match(erasure: Row, events: readonly StoredEvent[]): readonly (ErasedItem | undefined)[] {
  if (events.length === 0) return [];
  const query = queryOf(events[0]!.position.topic, erasure);
  const by = { erasedAt: BigInt(Date.now()) * 1_000n, erasedBy: erasure.startedBy };
  return events.map((each) => (isMatch(query, each) === true ? { ...eventItem(each), ...by } : undefined));
}

/** What an erasure with a filter or a text looks for. */
export function queryOf(topic: string, erasure: Request): ErasureQuery {
  const containing = erasure.scan === null ? undefined : (JSON.parse(erasure.filter!) as Containing);
  const parsed = parseStoredFilter(containing?.filter ?? erasure.filter ?? "");
  if (!parsed.ok || (parsed.value ?? containing) === undefined)
    throw new Error("This worker cannot parse the erasure's filter. Upgrade it.");
  return {
    filter: parsed.value,
    ...(containing && {
      search: createTextSearch(containing.text),
      searchAnywhere: createTextSearch(containing.text, { isAnywhere: true }),
    }),
    now: Number(BigInt(erasure.startedAt) / 1_000n),
    topic,
    ends: endsOf(erasure),
  };
}

/** The offsets that storing must pass before an erasure completes. */
export function endsOf({ endOffsets }: Request): LogOffsets {
  return new Map(
    Object.entries(endOffsets ?? {}).map(([partition, end]) => [Number(partition), BigInt(end)]),
  );
}
