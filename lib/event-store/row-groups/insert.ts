import { encodeArray, encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { type Statement } from "#postgres/db/pipeline.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { bytesOf, createColumn, encodeColumn } from "./columns.ts";
import { compressIf } from "./compression.ts";
import { type ListColumns } from "./payloads/collect-lists.ts";
import { type PayloadColumns, sumSizes } from "./payloads/collect.ts";
import { type Terms } from "./terms.ts";

/** What has all of a group's events. The group expires with it. */
export interface GroupOwner {
  /** The id of a short part of the store in PostgreSQL. */
  readonly shortPart?: number | undefined;
  /** The id of an OpenSearch index. */
  readonly index?: number | undefined;
}

/** One attribute of each event in a group. */
type Values = readonly (string | null)[];

/** A group to insert. An attribute that is undefined gets no column. */
export interface NewGroup extends GroupOwner {
  readonly day: bigint;
  /** Microseconds since the start of the day, which a double holds exactly. */
  readonly times: Float64Array;
  readonly severities: Uint8Array;
  /** The types, sources, subjects and tags. */
  readonly attributes: readonly (Values | undefined)[];
  readonly extensions: ReadonlyMap<string, Values | undefined>;
  readonly terms: Terms | undefined;
  readonly payloads: PayloadColumns | undefined;
  readonly lists: ListColumns | undefined;
  /** It has reached a limit, so it is not joined with others even if it has few events. */
  readonly isFull?: boolean;
}

/** A group of an OpenSearch index is joined with others while it has fewer events than this. */
export const SMALL_EVENTS = 2_048;
/** Compressing a smaller group takes much time for each event, and it is soon joined anyway. */
const MIN_COMPRESSED_EVENTS = 256;

const INSERT = `
insert into events.row_group (day, first_time, last_time, events, times, severities, types, sources, subjects, tags, extensions, extension_values,
  least_events, terms, term_ends, term_events, payload_names, payload_ends, payload_columns, list_names, list_ends, list_columns, short_part,
  opensearch_index, payload_bytes, is_compressed, is_small)
values ($1::timestamptz, $2::timestamptz, $3::timestamptz, $4, $5, $6, $7, $8, $9, $10, $11, $12::bytea[], $13, $14::int4[], $15::int4[], $16,
  $17::text[], $18::int4[], $19, $20::text[], $21::int4[], $22, $23, $24, $25, $26, $27)`;

/** Inserts a group, with a new id. */
export async function insertGroup(tx: Tx, group: NewGroup): Promise<void> {
  await tx.query(encodeInsert(group));
}

/** The statement of {@link insertGroup}, for a caller that encodes the group before its transaction begins. */
export function encodeInsert(group: NewGroup): Statement {
  const { day, times, extensions, terms, payloads, lists } = group;
  // Beside OpenSearch, the groups take most of the database. Beside their own events, they take little of it.
  const isOfIndex = group.index !== undefined;
  const isCompressed = isOfIndex && times.length >= MIN_COMPRESSED_EVENTS;
  const bound = (of: (a: number, b: number) => number): Buffer =>
    encodeTimestamptz(day + BigInt(times.reduce((a, b) => of(a, b))));
  const encode = (values: Values | undefined): Buffer | undefined => {
    const created = values && createColumn(values);
    return created && compressIf(isCompressed, encodeColumn(created));
  };
  return {
    name: "row-groups.insert",
    text: INSERT,
    values: [
      encodeTimestamptz(day),
      bound(Math.min),
      bound(Math.max),
      times.length,
      bytesOf(times),
      compressIf(isCompressed, Buffer.from(group.severities)),
      ...group.attributes.map(encode),
      [...extensions.keys()],
      encodeArray("bytea", Array.from(extensions.values(), encode)),
      terms?.minEvents ?? null,
      terms && encodeArray("int4", terms.terms),
      terms && encodeArray("int4", terms.ends),
      terms && bytesOf(terms.rowIndexes),
      ...joinColumns(payloads, isCompressed),
      ...joinColumns(lists, isCompressed),
      group.shortPart,
      group.index,
      payloads && sumSizes(payloads, times.length),
      isCompressed,
      isOfIndex && times.length < SMALL_EVENTS && group.isFull !== true,
    ],
  };
}

/** The values for the names, the ends and the bytes of some columns. */
function joinColumns(
  columns: PayloadColumns | ListColumns | undefined,
  isCompressed: boolean,
): readonly unknown[] {
  if (columns === undefined) return [null, null, null];
  const stored = Array.from(columns.values(), (column) => compressIf(isCompressed, column));
  let end = 0;
  const ends = stored.map(({ length }) => (end += length));
  return [encodeArray("text", [...columns.keys()]), ends, Buffer.concat(stored)];
}
