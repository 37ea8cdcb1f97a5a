import { type PgColumn } from "./drizzle.ts";

/** A column or an SQL expression for every field of `Row`, even the optional ones. */
export type Selection<Row> = Readonly<Record<keyof Row, PgColumn | string>>;

/** SQL: the select list for a hand-written statement. Values arrive as pg parses them, so a bigint needs a cast. */
export function selectList<Row>(selection: Selection<Row>): string {
  return Object.entries<PgColumn | string>(selection)
    .map(([field, value]) => `${typeof value === "string" ? value : value.name} as "${field}"`)
    .join(", ");
}
