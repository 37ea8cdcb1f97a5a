import { microsSql } from "../db/columns.ts";
import { type Tx } from "../db/tx.ts";

/** An OpenSearch index and the event times that it holds. */
export interface IndexRow {
  readonly name: string;
  /** In days since 1970. The end is exclusive. */
  readonly firstDay: number;
  readonly endDay: number;
}

const LIST_INDICES = `
select name, lower(days) as "firstDay", upper(days) as "endDay" from events.opensearch_index order by days`;

/** Lists the indices, oldest first. */
export async function listIndices(db: Pick<Tx, "query">): Promise<readonly IndexRow[]> {
  return (await db.query<IndexRow>({ name: "opensearch.indices", text: LIST_INDICES })).rows;
}

/** Records an index, unless one of its days has another. */
export async function addIndex(db: Pick<Tx, "query">, { name, firstDay, endDay }: IndexRow): Promise<void> {
  await db.query({
    text: "insert into events.opensearch_index (name, days) values ($1, int4range($2, $3)) on conflict do nothing",
    values: [name, firstDay, endDay],
  });
}

/** PostgreSQL's clock, in microseconds since 1970. */
export async function databaseTime(db: Pick<Tx, "query">): Promise<bigint> {
  const text = `select ${microsSql("now()")} as micros`;
  return BigInt((await db.query<{ micros: string }>({ name: "opensearch.time", text })).rows[0]!.micros);
}
