import { type ElementType, type ElementValue, encodeArray } from "./encoding/binary-format.ts";

/** A column's SQL type, and how to get its value from a row. */
export type BulkColumn<Row> = {
  [Type in ElementType]: readonly [type: Type, valueOf: (row: Row) => ElementValue<Type> | null];
}[ElementType];

/** Rows that a statement receives as one array parameter for each column. */
export interface BulkRows<Row> {
  /** SQL: the list of the columns' names. */
  readonly names: string;
  /** SQL: the call that turns the parameters back into rows, in their order. */
  readonly unnest: string;
  /** The number of the first parameter after these. */
  readonly nextParameter: number;
  /** SQL: the parameter of one column. */
  arrayOf(name: string): string;
  values(rows: readonly Row[]): Buffer[];
}

/**
 * Derives the SQL and the parameters from one list of columns, so that they cannot disagree. With `hidesCount`, the planner
 * cannot see how many rows there are, so a prepared statement keeps one plan.
 */
export function bulkRows<Row>(
  columns: Readonly<Record<string, BulkColumn<Row>>>,
  { firstParameter = 1, hidesCount = false } = {},
): BulkRows<Row> {
  const names = Object.keys(columns).map((name) => `"${name}"`);
  const all = Object.values(columns);
  const arrays = all.map(([type], index) => `$${firstParameter + index}::${type}[]`);
  return {
    names: names.join(", "),
    unnest: `unnest(${arrays.map((array) => (hidesCount ? `(select ${array})` : array)).join(", ")})`,
    nextParameter: firstParameter + all.length,
    arrayOf: (name) => arrays[Object.keys(columns).indexOf(name)]!,
    values: (rows) =>
      all.map(([type, valueOf]) => {
        const values = rows.map((row) => valueOf(row) ?? undefined);
        return encodeArray(type, values);
      }),
  };
}
