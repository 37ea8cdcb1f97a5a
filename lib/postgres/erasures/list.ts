import { hash } from "node:crypto";
import type pg from "pg";

import { toErased } from "#core/erasures/erased.ts";
import { type ErasedItem, eventItem, type Item, MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { parseEventName } from "#core/event-name.ts";
import { type ErasedKey } from "#core/store/writer.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { idempotencyKeyOf } from "#core/idempotency-key.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { and, eq, gt, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { erasedItems } from "../schema/tables/erasures.ts";

/** An entry of the list, with its place in it. */
export type ListedItem = typeof erasedItems.$inferSelect;

type FoundRow = Record<"erased_at" | "erased_by", string> & { readonly nth: number };
type FoundItems = readonly (ErasedItem | undefined)[];

/** SQL: finds the items of {@link itemParameters} on the list. LIMIT keeps it a lookup by index, whatever the planner estimates. */
export const FIND_ITEMS: string = `
select nth::int, ${microsSql("erased_at")} as erased_at, erased_by
from unnest((select $1::text[]), (select $2::timestamptz[]), (select $3::int2[]))
  with ordinality as wanted (hash, time, is_timeless, nth)
cross join lateral (
  select erased_at, erased_by from admin.erased_item as item
  where name_hash = hash::uuid and (item.time = wanted.time or item.is_timeless and wanted.is_timeless = 1)
  order by erased_at limit 1
) as found`;

const FIND_TIMES = `
select distinct ${microsSql("time")} as time from admin.erased_item where time = any((select $1::timestamptz[])::timestamptz[])`;

const IS_FIRST = sql<boolean>`not exists (
  select from admin.erased_item as earlier
  where earlier.name_hash = erased_item.name_hash and earlier.time = erased_item.time and earlier.id < erased_item.id)`;

function hashOf(name: string): string {
  return hash("sha256", name, "hex").slice(0, 32);
}

/** A statement has a limited number of parameters. */
const ITEMS_PER_STATEMENT = 1_000;

/** Adds one or more items to the list for an erasure to erase, and returns the id of the last. */
export async function addItems(tx: Tx, erasure: bigint, items: readonly ErasedItem[]): Promise<bigint> {
  const [first, rest] = [items.slice(0, ITEMS_PER_STATEMENT), items.slice(ITEMS_PER_STATEMENT)];
  const rows = await orm(tx)
    .insert(erasedItems)
    .values(first.map((item) => ({ ...item, erasure, nameHash: hashOf(item.name) })))
    .returning({ id: erasedItems.id });
  return rest.length === 0 ? rows.at(-1)!.id : addItems(tx, erasure, rest);
}

/** Returns an erasure's first items after an id. */
export function itemsOf(
  db: Database,
  erasure: bigint,
  after: bigint,
  limit: number,
): Promise<readonly ListedItem[]> {
  return orm(db.pool)
    .select()
    .from(erasedItems)
    .where(and(eq(erasedItems.erasure, erasure), gt(erasedItems.id, after)))
    .orderBy(erasedItems.id)
    .limit(limit);
}

/** Reads `limit` entries after an id, and returns those that repeat no earlier one. `next` is where more may follow. */
export async function listItems(
  db: Database,
  { after, limit }: { readonly after: bigint; readonly limit: number },
  signal?: AbortSignal,
): Promise<{ readonly items: readonly ErasedItem[]; readonly next: bigint | undefined }> {
  const rows = await ormRead(db, signal)
    .select({ item: erasedItems, isFirst: IS_FIRST })
    .from(erasedItems)
    .where(gt(erasedItems.id, after))
    .orderBy(erasedItems.id)
    .limit(limit);
  return {
    items: rows.flatMap(({ item, isFirst }) => (isFirst ? item : [])),
    next: rows[limit - 1]?.item.id,
  };
}

/** Returns when and by whom each item was first erased, in order; undefined for those that are not on the list. */
export function findItems(db: Database, items: readonly Item[], signal?: AbortSignal): Promise<FoundItems> {
  return find(items, (statement) => read(db, statement, signal));
}

/** Like {@link findItems}, in a transaction. */
export function findItemsIn(tx: Tx, items: readonly Item[]): Promise<FoundItems> {
  return find(items, async (statement) => (await tx.query<FoundRow>(statement)).rows);
}

/** The values of $1 to $3 for {@link FIND_ITEMS}. */
export function itemParameters(items: readonly Item[]): Buffer[] {
  const [hashes, times] = [items.map(({ name }) => hashOf(name)), items.map(({ time }) => time)];
  const flags = items.map(({ isTimeless }) => Number(isTimeless));
  return [encodeArray("text", hashes), encodeArray("timestamptz", times), encodeArray("int2", flags)];
}

async function find(
  items: readonly Item[],
  run: (statement: pg.QueryConfig) => Promise<readonly FoundRow[]>,
): Promise<FoundItems> {
  if (items.length === 0) return [];
  const rows = await run({ name: "erasures.find", text: FIND_ITEMS, values: itemParameters(items) });
  const found = new Map(rows.map((row) => [row.nth - 1, row]));
  return items.map((item, index) => {
    const row = found.get(index);
    return row && { ...item, erasedAt: BigInt(row.erased_at), erasedBy: row.erased_by };
  });
}

/** Returns the time of the oldest item with a name, if the list has one. */
export async function findErasedTime(
  db: Database,
  name: string,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  // Ordering by an expression keeps the planner from walking the index of times.
  const text = `select ${microsSql("time")} as micros from admin.erased_item where name_hash = $1 order by 1 limit 1`;
  const [row] = await read<{ micros: string }>(db, { text, values: [hashOf(name)] }, signal);
  return row && BigInt(row.micros);
}

/** Returns those of the times that the list has. It costs far less than looking up names. */
async function findTimes(db: Database, times: readonly bigint[]): Promise<ReadonlySet<bigint>> {
  if (times.length === 0) return new Set();
  const values = [encodeArray("timestamptz", times)];
  const rows = await read<{ time: string }>(db, { name: "erasures.times", text: FIND_TIMES, values });
  return new Set(rows.map(({ time }) => BigInt(time)));
}

/** Returns the events, with those on the list in their erased form. */
export type ApplyList = (events: readonly StoredEvent[]) => Promise<readonly StoredEvent[]>;

/**
 * Creates the check for events that come from the log. It may miss what was listed in the last {@link MAX_STALE_MS}. Events
 * that are later than everything on the list, as nearly all are, cost no look-up.
 */
export function createListCheck(db: Database): ApplyList {
  let cached: { readonly at: number; readonly latest: Promise<bigint | undefined> } | undefined;

  function latestTime(): Promise<bigint | undefined> {
    const at = performance.now();
    if (cached !== undefined && at - cached.at <= MAX_STALE_MS) return cached.latest;
    const text = `select ${microsSql("max(time)")} as time from admin.erased_item`;
    const latest = read<{ time: string | null }>(db, { name: "erasures.latest", text }).then(([row]) =>
      row!.time === null ? undefined : BigInt(row!.time),
    );
    latest.catch(() => (cached = undefined));
    cached = { at, latest };
    return latest;
  }

  return async (events) => {
    const latest = events.length === 0 ? undefined : await latestTime();
    if (latest === undefined) return events;
    const times = await findTimes(
      db,
      events.map(occurredAt).filter((time) => time <= latest),
    );
    const candidates = events.filter((each) => each.event.time === undefined || times.has(occurredAt(each)));
    if (candidates.length === 0) return events;
    const found = await findItems(db, candidates.map(eventItem));
    const listed = new Map(candidates.map((each, index) => [each, found[index]]));
    return events.map((each) => {
      const item = listed.get(each);
      if (item === undefined) return each;
      // Without its key, the event's repeats would be stored with the content that was erased.
      const erasedKey = idempotencyKeyOf(each.event);
      return { ...toErased(each, Number(item.erasedAt / 1_000n)), ...(erasedKey && { erasedKey }) };
    });
  };
}

/** The most events that one step finds or erases. Each may rewrite a summary of thousands of events. */
export const STEP_ITEMS = 200;

/** The distinct keys of the events among these items. */
export function keysOf(items: readonly ListedItem[]): readonly ErasedKey[] {
  return [...new Map(items.map((item) => [`${item.time} ${item.name}`, item])).values()].flatMap(toKey);
}

function toKey({ name, time, erasedAt }: ListedItem): ErasedKey[] {
  const parsed = parseEventName(name);
  if (!parsed.ok) return [];
  const { source, id } = parsed.value;
  return [{ occurredAt: time, source, eventId: id, eraseTime: Number(erasedAt / 1_000n) }];
}

/** Returns whether an erasure has ever listed an event or a dead letter. */
export async function hasErasedItems(db: Database, signal: AbortSignal): Promise<boolean> {
  const statement = { name: "erased-items.any", text: "select from admin.erased_item limit 1" };
  return (await read(db, statement, signal)).length > 0;
}
