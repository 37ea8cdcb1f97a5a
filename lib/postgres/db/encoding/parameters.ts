import { hash } from "node:crypto";

import type pg from "pg";

/** The bound parameters of one statement, in placeholder order. */
export interface Parameters {
  readonly values: readonly unknown[];
  /** Adds a value and returns its placeholder with a cast, such as `$3::text`. */
  readonly bind: (value: unknown, type: string) => string;
  /**
   * Returns the statement with its values. It is named by a hash of its text, so each connection prepares it only once.
   * `lib/postgres/db/read.ts` limits how many prepared statements a connection keeps.
   */
  readonly statement: (text: string) => pg.QueryConfig;
}

/** Creates an empty parameter list. */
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
