import { exactRoot, type JsonNode } from "#core/filter/examine.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type GroupCollector } from "../collector.ts";
import { allRows } from "../row-indexes.ts";
import { ListCollector, type ListColumns } from "./collect-lists.ts";
import { encodeCells, pickCells, UNKNOWN } from "./column.ts";
import {
  ERASED,
  MAX_DEPTH,
  MAX_NAME_LENGTH,
  nameOfPath,
  OFFSET,
  OTHER_PATHS,
  PARTITION,
  pathOfName,
  type PayloadName,
  SIZE,
} from "./names.ts";
import {
  cellOf,
  encodePaths,
  encodeUnknown,
  isObject,
  MAX_MEMBERS,
  namesIn,
  Path,
  type PickedColumns,
} from "./paths.ts";

/** A group's serialized payload columns, by name. */
export type PayloadColumns = ReadonlyMap<string, Buffer>;

/** What the payload columns keep of an event. */
export interface PayloadRow {
  readonly partition: number;
  readonly offset: number;
  readonly isErased: boolean;
  /** The payload as filters read it. Null if it has no paths, and undefined if that is not certain. */
  readonly json: string | null | undefined;
  /** `json`, if it has been parsed already. */
  readonly parsed?: unknown;
  /** For the column {@link SIZE}. Either all events of a group have it, or none. */
  readonly size?: number;
}

/** A group's columns of the values in its payloads. */
export interface CollectedPayloads {
  readonly payloads: PayloadColumns;
  readonly lists: ListColumns;
}

/** The paths beyond this limit are unknown, so that a query reads their events instead. */
export const MAX_PATHS = 4_096;
/**
 * A group's distinct values may take this many bytes in any case, for each event, and for each byte of payload. Those in its
 * arrays may take as many again.
 */
const TEXT_BYTES = { least: 4_096, perEvent: 40, perByte: 1 / 32 };

/** The limit on the distinct values of a group with so many events and bytes of JSON. */
export function textBytesFor(events: number, payloadBytes: number): number {
  return TEXT_BYTES.least + TEXT_BYTES.perEvent * events + TEXT_BYTES.perByte * payloadBytes;
}

/** Builds the payload columns and the list columns of a group. */
export function collectPayloads(): GroupCollector<PayloadRow, CollectedPayloads> {
  const root = new Path();
  const partitions = new Path();
  const offsets = new Path();
  const sizes = new Path();
  const erased = new Path();
  const others = new Path();
  const paths: Path[] = [];
  const lists = new ListCollector();

  function addChildren(row: number, node: JsonNode, path: Path): void {
    if (Array.isArray(node)) lists.addArray(node, path);
    else if (isObject(node)) addMembers(row, node, path);
  }

  function addMembers(row: number, object: Readonly<Record<string, JsonNode>>, parent: Path): void {
    const members = (parent.members ??= new Map<string, Path>());
    for (const name in object) {
      let path = members.get(name);
      if (path === undefined) {
        if (name.length > MAX_NAME_LENGTH) continue;
        // A limit stays reached, so a path that has a column has had it since its first row.
        if (paths.length === MAX_PATHS || (parent !== root && members.size === MAX_MEMBERS)) {
          if (others.rows.at(-1) !== row) others.add(row, UNKNOWN);
          lists.addUnvisited();
          continue;
        }
        members.set(name, (path = new Path([...parent.segments, name])));
        paths.push(path);
      }
      const node = object[name]!;
      path.add(row, cellOf(node));
      if (typeof node === "object" && path.segments.length < MAX_DEPTH) addChildren(row, node, path);
    }
  }

  let events = 0;
  let payloadBytes = 0;
  return {
    add({ partition, offset, isErased, json, parsed, size }) {
      const row = events;
      events += 1;
      partitions.add(row, partition);
      offsets.add(row, offset);
      if (size !== undefined) sizes.add(row, size);
      if (isErased || json === undefined) erased.add(row, isErased || UNKNOWN);
      lists.startEvent(row, json?.length ?? 0);
      if (typeof json !== "string") return;
      addChildren(row, exactRoot({ json, root: parsed ?? JSON.parse(json) }), root);
      payloadBytes += json.length;
    },
    isFull: () => lists.isFull,
    async finish() {
      const textBytes = textBytesFor(events, payloadBytes);
      const encoded = await encodePaths(paths, () => events, textBytes);
      const columns = new Map<string, Buffer>();
      for (const [{ segments }, bytes] of encoded) columns.set(nameOfPath(segments)!, bytes);
      const fixed = { [PARTITION]: partitions, [OFFSET]: offsets, [ERASED]: erased, [OTHER_PATHS]: others };
      for (const [name, cells] of Object.entries(fixed)) columns.set(name, encodeCells(cells, events).bytes);
      if (sizes.rows.length > 0) columns.set(SIZE, encodeCells(sizes, events).bytes);
      return { payloads: columns, lists: await lists.finish(events, textBytes) };
    },
  };
}

/** The columns of a group about whose payloads nothing is known. */
export function unknownPayloads(events: number): PayloadColumns {
  return new Map([[OTHER_PATHS, encodeUnknown([...allRows(events)], events)]]);
}

/** The sum of a group's column {@link SIZE}; undefined if it has none. */
export function sumSizes(columns: PayloadColumns, events: number): number | undefined {
  const bytes = columns.get(SIZE);
  if (bytes === undefined) return undefined;
  const { cells } = pickCells(bytes, Int32Array.from(allRows(events)));
  return (cells as readonly number[]).reduce((sum, size) => sum + size, 0);
}

/**
 * The columns of a new group with `events` rows of other groups. Nothing of the other rows remains, not even the name of a
 * path that only they have.
 */
export async function pickPayloads(
  picked: readonly PickedColumns[],
  events: number,
  textBytes: number,
): Promise<PayloadColumns> {
  const columns = new Map<string, Buffer>();
  const paths: Path[] = [];
  await forEachInTurns(namesIn(picked), undefined, (name) => {
    const segments = pathOfName(name as PayloadName);
    const path = new Path(segments);
    let isUsed = name === ERASED || name === OTHER_PATHS;
    for (const { columns: all, newRows } of picked) {
      const cells = pickCells(all.get(name) ?? all.get(OTHER_PATHS)!, newRows);
      path.addAll(cells);
      isUsed ||= all.has(name) && cells.rows.length > 0;
    }
    if (!isUsed) return;
    if (segments === undefined) columns.set(name, encodeCells(path, events).bytes);
    else paths.push(path);
  });
  for (const [{ segments }, bytes] of await encodePaths(paths, () => events, textBytes))
    columns.set(nameOfPath(segments)!, bytes);
  return columns;
}
