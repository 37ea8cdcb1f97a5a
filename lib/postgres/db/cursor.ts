import type pg from "pg";

import { forEachInTurns } from "#runtime/in-turns.ts";

import { type Tx } from "./tx.ts";

/** A row's values in column order, in PostgreSQL's text format. */
export type TextRow = readonly (string | null)[];

/** A chunk of this size is usually garbage before the garbage collector has to move it. */
const CHUNK_ROWS = 512;

const FETCH: pg.QueryArrayConfig = {
  text: `fetch ${CHUNK_ROWS} from chunked`,
  rowMode: "array",
  types: { getTypeParser: () => String },
};

/**
 * Visits the rows of a query in order, with only two chunks of them in memory, and yields to the event loop every few
 * milliseconds. A transaction can run one such query at a time.
 */
export async function forEachRow(
  tx: Tx,
  { text, values }: { readonly text: string; readonly values: unknown[] },
  visit: (row: TextRow) => void,
): Promise<void> {
  async function fetchChunk(): Promise<readonly TextRow[]> {
    const { rows } = await tx.query<TextRow & pg.QueryResultRow>(FETCH);
    // `splice` empties pg's result, which would otherwise keep the rows from being garbage collected (see read.ts).
    return rows.splice(0);
  }

  await tx.query({ text: `declare chunked no scroll cursor for ${text}`, values });
  let chunk = await fetchChunk();
  // The next chunk is fetched while this one is visited, which hides the round trips to a distant database.
  while (chunk.length === CHUNK_ROWS) {
    const [nextChunk] = await Promise.all([fetchChunk(), forEachInTurns(chunk, undefined, visit)]);
    chunk = nextChunk;
  }
  await Promise.all([tx.query({ text: "close chunked" }), forEachInTurns(chunk, undefined, visit)]);
}
