import { hash } from "node:crypto";

import type pg from "pg";

/** The values of one statement, in the order of their places in it. */
export interface Parameters {
  readonly values: readonly unknown[];
  /** Adds a value and gives its place, cast to its type: `$3::text`. */
  readonly bind: (value: unknown, type: string) => string;
  /**
   * The statement with the values. It is named after its text, so that a connection parses and plans it once for all that differ in their
   * values alone (`postgres/db/read.ts` bounds how many it keeps).
   */
  readonly statement: (text: string) => pg.QueryConfig;
}

/** No value yet. */
export function createParameters(): Parameters {
  const values: unknown[] = [];
  return {
    values,
    bind: (value, type) => {
      values.push(value);
      return `$${values.length}::${type}`;
    },
    statement: (text) => ({
      name: hash("sha256", text, "base64url"),
      text,
      values: [...values],
    }),
  };
}
