import pg from "pg";

import { rangeOf } from "#core/retention/sources.ts";

/**
 * SQL: whether the column `source` matches one of some patterns. It compares with constants, so that PostgreSQL reads
 * only the tables that can have such sources.
 *
 * @param patterns Default: every source matches.
 */
export function sourceMatches(patterns: readonly string[] | undefined): string {
  if (patterns === undefined) return "true";
  const conditions = patterns
    .map(rangeOf)
    .map(({ from, before }) => `(source >= ${constant(from)} and source < ${constant(before)})`);
  return `(${conditions.join(" or ") || "false"})`;
}

function constant(text: string): string {
  return `${pg.escapeLiteral(text)} collate "C"`;
}
