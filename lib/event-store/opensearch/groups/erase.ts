import { keyOf } from "#core/aggregate/fields.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { toFloat64s } from "../../row-groups/columns.ts";
import { insertGroup } from "../../row-groups/insert.ts";
import { PayloadColumn } from "../../row-groups/payloads/column.ts";
import { OFFSET, PARTITION } from "../../row-groups/payloads/names.ts";
import {
  deleteGroup,
  findGroupsAt,
  pickRows,
  splitColumns,
  type StoredGroup,
} from "../../row-groups/pick.ts";
import { isPassed, readLogEnds } from "../catalog/passed.ts";
import { type Document } from "../document.ts";
import { encodeGroups } from "./collect.ts";
import { deleteGroups } from "./delete.ts";
import { markStale, rangesAround } from "./stale-times.ts";
import { changeVersion } from "./state.ts";

/** An event that an erasure has looked for in an index. */
export interface ErasedEvent {
  readonly index: number;
  /** In microseconds since 1970. */
  readonly time: bigint;
  /** Its document after the erasure. Undefined if there is none, although a group may still have the event. */
  readonly document: Document | undefined;
}

/** Replaces the rows of erased events. `tx` must have held the lock of the groups since before their documents changed. */
export async function eraseInGroups(
  tx: Tx,
  events: readonly ErasedEvent[],
  extensions: readonly string[],
): Promise<void> {
  await deleteGroups(tx, "replaced_at is not null");
  const ends = await readLogEnds(tx);
  const { passed = [], awaited = [] } = Object.groupBy(events, ({ document }) =>
    document === undefined || isPassed(ends, document) ? "passed" : "awaited",
  );
  await replaceRows(tx, passed, extensions);
  if (awaited.length === 0) return;
  // A worker that is about to commit such a document has its old content in memory. This comes last, because it pauses storing.
  await changeVersion(tx);
  // Most have no row yet, so a row with the same offset and time may be that of another log's event.
  const unsure = awaited.map((event) => ({ ...event, document: undefined }));
  await replaceRows(tx, unsure, extensions);
}

async function replaceRows(
  tx: Tx,
  events: readonly ErasedEvent[],
  extensions: readonly string[],
): Promise<void> {
  const eventsByPlace = Map.groupBy(events, ({ index, time }) => `${index} ${time}`);
  const removedRows = new Map<ErasedEvent, number>();
  const times = events.map(({ time }) => time);
  for (const id of await findGroupsAt(tx, times, "opensearch_index is not null")) {
    const group = await deleteGroup(tx, id);
    const kept: number[] = [];
    for (const [row, { place, partition, offset }] of readRows(group).entries()) {
      const candidates = eventsByPlace.get(place) ?? [];
      const event =
        candidates.find(({ document }) => document !== undefined && isAt(document, partition, offset)) ??
        candidates.find(({ document }) => document === undefined);
      if (event === undefined) kept.push(row);
      else removedRows.set(event, (removedRows.get(event) ?? 0) + 1);
    }
    if (kept.length > 0) await insertGroup(tx, await pickRows(group, kept));
  }

  // Without a document, or if two logs have the same offset and time, a removed row may be that of another event.
  const { certain = [], doubtful = [] } = Object.groupBy(removedRows.keys(), (event) =>
    event.document !== undefined && removedRows.get(event) === 1 ? "certain" : "doubtful",
  );
  const replacements = certain.map(({ index, document }) => ({ index, stored: document!.stored }));
  for (const insert of await encodeGroups(replacements, extensions)) await tx.query(insert);
  await markStale(tx, rangesAround(doubtful.map(({ time }) => time)));
}

interface Row {
  /** The index and the time. */
  readonly place: string;
  readonly partition: number;
  readonly offset: number;
}

function readRows(group: StoredGroup): readonly Row[] {
  const columns = splitColumns(group, "payload");
  const partitions = new PayloadColumn(columns.get(PARTITION)!, group.events);
  const offsets = new PayloadColumn(columns.get(OFFSET)!, group.events);
  const day = BigInt(group.day_micros);
  return Array.from(toFloat64s(group.times), (sinceMidnight, row) => ({
    place: `${group.opensearch_index} ${day + BigInt(sinceMidnight)}`,
    partition: Number(keyOf(partitions.valueAt(row))),
    offset: Number(keyOf(offsets.valueAt(row))),
  }));
}

function isAt({ stored: { position } }: Document, partition: number, offset: number): boolean {
  return position.partition === partition && Number(position.offset) === offset;
}
