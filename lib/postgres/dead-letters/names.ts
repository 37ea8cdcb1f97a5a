import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { type BulkColumn, bulkRows } from "../db/bulk-rows.ts";

/** The columns that identify a dead letter. Their short names cannot be confused with the table's columns. */
export const NAME_COLUMNS: Readonly<Record<string, BulkColumn<DeadLetterIdentity>>> = {
  g: ["text", (row) => row.group],
  t: ["text", (row) => row.topic],
  p: ["int4", (row) => row.partition],
  o: ["int8", (row) => row.offset],
};
const NAMES = bulkRows(NAME_COLUMNS);

/** A table of dead-letter identities. Its parameters, $1 to $4, come from {@link namesAsArrays}. */
export const NAMED = `${NAMES.unnest} as named (${NAMES.names})`;

/** Encodes the groups, topics, partitions and offsets of dead letters as four array parameters. */
export function namesAsArrays(names: readonly DeadLetterIdentity[]): Buffer[] {
  return NAMES.values(names);
}
