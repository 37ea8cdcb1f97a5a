import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { dayOf } from "./collect.ts";
import { bytesOf, decodeColumn, toFloat64s, toUint16s } from "./columns.ts";
import { decompressIf } from "./compression.ts";
import { type NewGroup } from "./insert.ts";
import { pickPayloads, textBytesFor } from "./payloads/collect.ts";
import { type PickedColumns } from "./payloads/paths.ts";
import { pickLists } from "./payloads/pick-lists.ts";
import { type Terms } from "./terms.ts";

// Makes a new group from the rows of stored ones, without reading their events.

/** SQL: the columns of a {@link StoredGroup}. */
export const GROUP_COLUMNS: string = `*, ${microsSql("day")} as day_micros`;

/** A whole row of events.row_group. */
export interface StoredGroup extends Readonly<
  Record<"types" | "sources" | "subjects" | "tags", Buffer | null>
> {
  readonly id: string;
  readonly day_micros: string;
  readonly short_part: number | null;
  readonly opensearch_index: number | null;
  /** A bigint. */
  readonly payload_bytes: string | null;
  readonly is_compressed: boolean;
  readonly events: number;
  readonly times: Buffer;
  readonly severities: Buffer;
  readonly extensions: readonly string[];
  readonly extension_values: readonly (Buffer | null)[];
  readonly least_events: number | null;
  readonly terms: readonly number[];
  readonly term_ends: readonly number[];
  readonly term_events: Buffer;
  readonly payload_names: readonly string[];
  readonly payload_ends: readonly number[] | null;
  readonly payload_columns: Buffer;
  readonly list_names: readonly string[];
  readonly list_ends: readonly number[] | null;
  readonly list_columns: Buffer;
}

// The bytes may also match across two times, which only costs reading that group.
const FIND = `
select distinct id from unnest($1::timestamptz[], $2::timestamptz[], $3::bytea[]) as wanted (day, time, bytes)
join events.row_group on row_group.day = wanted.day and time between first_time and last_time
where position(bytes in times) > 0`;

/** Returns the ids of the groups that may have an event at one of these times, and that meet a SQL condition. */
export async function findGroupsAt(
  tx: Tx,
  times: readonly bigint[],
  condition = "true",
): Promise<readonly string[]> {
  const bytes = times.map((time) => bytesOf(Float64Array.of(Number(time - dayOf(time)))));
  const { rows } = await tx.query<{ id: string }>({
    text: `${FIND} and ${condition}`,
    values: [
      encodeArray("timestamptz", times.map(dayOf)),
      encodeArray("timestamptz", times),
      encodeArray("bytea", bytes),
    ],
  });
  return rows.map(({ id }) => id);
}

/** Deletes a group that exists, and returns it. */
export async function deleteGroup(tx: Tx, id: string): Promise<StoredGroup> {
  const text = `delete from events.row_group where id = $1 returning ${GROUP_COLUMNS}`;
  return (await tx.query<StoredGroup>({ text, values: [id] })).rows[0]!;
}

/** Some ascending rows of a group. */
interface Picked {
  readonly group: StoredGroup;
  readonly rows: readonly number[];
  /** For each of the group's rows, its index in the new group, or -1. */
  readonly newRows: Int32Array;
}

/** A group of some ascending rows of another, which keeps nothing of the other rows. */
export async function pickRows(group: StoredGroup, rows: readonly number[]): Promise<NewGroup> {
  const newRows = new Int32Array(group.events).fill(-1);
  for (const [index, row] of rows.entries()) newRows[row] = index;
  return { ...(await combine([{ group, rows, newRows }], Infinity)), terms: pickTerms(group, newRows) };
}

/**
 * One group with all the rows of several, and no terms. They must have the same day, owner and extension attributes, and
 * together they must keep the limits of a group.
 */
export function joinGroups(groups: readonly StoredGroup[]): Promise<NewGroup> {
  const picked: Picked[] = [];
  let events = 0;
  let payloadBytes = 0;
  for (const group of groups) {
    const rows = Array.from({ length: group.events }, (_, row) => row);
    picked.push({ group, rows, newRows: Int32Array.from(rows, (row) => events + row) });
    events += group.events;
    payloadBytes += Number(group.payload_bytes);
  }
  return combine(picked, textBytesFor(events, payloadBytes));
}

/** @param textBytes The limit on the distinct values of the payload columns, and again of the list columns. */
async function combine(picked: readonly Picked[], textBytes: number): Promise<NewGroup> {
  const first = picked[0]!.group;
  const events = picked.reduce((sum, { rows }) => sum + rows.length, 0);
  const payloads = columnsOf(picked, "payload");
  const lists = columnsOf(picked, "list");
  const times = picked.flatMap(({ group, rows }) => {
    const all = toFloat64s(group.times);
    return rows.map((row) => all[row]!);
  });
  const severities = picked.flatMap(({ group, rows }) => {
    const all = decompressIf(group.is_compressed, group.severities);
    return rows.map((row) => all[row]!);
  });
  const attributes = ["types", "sources", "subjects", "tags"] as const;
  const extension = (at: number) => pickValues(picked, (group) => group.extension_values[at]!);
  return {
    day: BigInt(first.day_micros),
    shortPart: first.short_part ?? undefined,
    index: first.opensearch_index ?? undefined,
    times: Float64Array.from(times),
    severities: Uint8Array.from(severities),
    attributes: attributes.map((name) => pickValues(picked, (group) => group[name])),
    extensions: new Map(first.extensions.map((name, at) => [name, extension(at)])),
    terms: undefined,
    payloads: payloads ? await pickPayloads(payloads, events, textBytes) : undefined,
    lists: lists ? await pickLists(lists, events, textBytes) : undefined,
  };
}

/** An attribute's values; undefined if a group has no column for it. */
function pickValues(
  picked: readonly Picked[],
  storedOf: (group: StoredGroup) => Buffer | null,
): readonly (string | null)[] | undefined {
  if (picked.some(({ group }) => storedOf(group) === null)) return undefined;
  return picked.flatMap(({ group, rows }) => {
    const { codes, values } = decodeColumn(decompressIf(group.is_compressed, storedOf(group)!), group.events);
    return rows.map((row) => values[codes[row]! - 1] ?? null);
  });
}

/** Undefined if a group was built without such columns. */
function columnsOf(
  picked: readonly Picked[],
  kind: "payload" | "list",
): readonly PickedColumns[] | undefined {
  if (picked.some(({ group }) => group[`${kind}_ends`] === null)) return undefined;
  return picked.map(({ group, newRows }) => ({ columns: splitColumns(group, kind), newRows }));
}

/** Each of a group's payload or list columns, by its name. The group must have them. */
export function splitColumns(group: StoredGroup, kind: "payload" | "list"): ReadonlyMap<string, Buffer> {
  const ends = group[`${kind}_ends`]!;
  return new Map(
    group[`${kind}_names`].map((name, at) => {
      const stored = group[`${kind}_columns`].subarray(ends[at - 1] ?? 0, ends[at]);
      return [name, decompressIf(group.is_compressed, stored)];
    }),
  );
}

function pickTerms(group: StoredGroup, newIndexes: Int32Array): Terms | undefined {
  if (group.least_events === null) return undefined;
  const all = toUint16s(group.term_events);
  const [terms, ends, rowIndexes]: [number[], number[], number[]] = [[], [], []];
  for (const [slot, term] of group.terms.entries()) {
    for (const row of all.subarray(group.term_ends[slot - 1] ?? 0, group.term_ends[slot]))
      if (newIndexes[row] !== -1) rowIndexes.push(newIndexes[row]!);
    if (rowIndexes.length === (ends.at(-1) ?? 0)) continue;
    terms.push(term);
    ends.push(rowIndexes.length);
  }
  return { minEvents: group.least_events, terms, ends, rowIndexes: Uint16Array.from(rowIndexes) };
}
