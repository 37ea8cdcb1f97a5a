import { type Tx } from "#postgres/db/tx.ts";

/** Consecutive days, counted from 1970. The end is exclusive. */
export interface DayRange {
  readonly firstDay: number;
  readonly endDay: number;
}

/** An OpenSearch index and the event times that it holds. */
export interface IndexRange extends DayRange {
  readonly name: string;
  /** Only a short index has one. A long index has the events of its days that are in no short index. */
  readonly pattern?: string | null;
}

/** The index for one day of the sources that match a pattern of the short retention. */
export interface ShortIndex extends IndexRange {
  readonly pattern: string;
}

/** Whether it is a short index, and not a long one. */
export function isShort<T extends IndexRange>(index: T): index is T & ShortIndex {
  return typeof index.pattern === "string";
}

/** A listed index. */
export interface IndexRow extends IndexRange {
  /** Differs from that of an earlier index with the same name. */
  readonly id: number;
}

const LIST_INDICES = `
select id, name, pattern, lower(days) as "firstDay", upper(days) as "endDay" from events.opensearch_index
where removed_index is null order by days`;

/** Lists the indices, oldest first. */
export async function listIndices(db: Pick<Tx, "query">): Promise<readonly IndexRow[]> {
  return (await db.query<IndexRow>({ name: "opensearch.indices", text: LIST_INDICES })).rows;
}

// The key is random, never changes, and is in every backup of an installation that can use OpenSearch. An id from a newer
// migration would change when an older backup is restored.
const READ_CATALOG = `
select left(encode(sha256('weir.installation'::bytea || key), 'hex'), 32) as installation,
  array(select name::text from events.opensearch_index) as names
from admin.cursor_key`;

/** What tells this installation's indices from those of others. */
export interface Catalog {
  /** An id that only restores and copies of this database share. */
  readonly installation: string;
  /** The indices that are listed, or are being removed. */
  readonly names: readonly string[];
}

/** See {@link Catalog}. */
export async function readCatalog(db: Pick<Tx, "query">): Promise<Catalog> {
  return (await db.query<Catalog>({ text: READ_CATALOG })).rows[0]!;
}

/** Records an index, unless its name is taken, or it is a long index and one of its days has another. Returns whether it did. */
export async function addIndex(
  db: Pick<Tx, "query">,
  { name, firstDay, endDay, pattern }: IndexRange,
): Promise<boolean> {
  const { rowCount } = await db.query({
    text: "insert into events.opensearch_index (name, days, pattern) values ($1, int4range($2, $3), $4) on conflict do nothing",
    values: [name, firstDay, endDay, pattern],
  });
  return rowCount === 1;
}

/** An index that is no longer listed, but may still be in the cluster. */
export interface IndexRemoval extends Pick<IndexRow, "id" | "name"> {
  /** The index behind the alias. */
  readonly index: string;
  /** Otherwise it only loses its alias. */
  readonly drop: boolean;
}

/** Takes an index off the list. Its days get no other index until {@link forgetIndex}. */
export async function beginRemoval(tx: Tx, { id, index, drop }: IndexRemoval): Promise<void> {
  await tx.query({
    text: "update events.opensearch_index set removed_index = $2, is_dropped = $3 where id = $1 and removed_index is null",
    values: [id, index, drop],
  });
}

/** Begins to delete an index that is not listed. Does nothing if it has been listed meanwhile. */
export async function addRemoval(
  db: Pick<Tx, "query">,
  unlisted: ShortIndex & Pick<IndexRemoval, "index">,
): Promise<void> {
  const { name, firstDay, endDay, pattern, index } = unlisted;
  await db.query({
    text: `insert into events.opensearch_index (name, days, pattern, removed_index, is_dropped)
      values ($1, int4range($2, $3), $4, $5, true) on conflict do nothing`,
    values: [name, firstDay, endDay, pattern, index],
  });
}

/** Lists the removals that were begun. */
export async function listRemovals(db: Pick<Tx, "query">): Promise<readonly IndexRemoval[]> {
  const text = `select id, name, removed_index as index, is_dropped as drop from events.opensearch_index
    where removed_index is not null`;
  return (await db.query<IndexRemoval>({ text })).rows;
}

/** Completes a removal. */
export async function forgetIndex(db: Pick<Tx, "query">, id: number): Promise<void> {
  await db.query({ text: "delete from events.opensearch_index where id = $1", values: [id] });
}
