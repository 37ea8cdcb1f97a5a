import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { type JsonNode } from "#core/filter/examine.ts";
import { ANY_ELEMENT } from "#core/search/terms.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { allRows } from "../row-indexes.ts";
import { encodeLayout, type Layout, MAX_EVENT_ELEMENTS } from "./list-column.ts";
import { MAX_DEPTH, MAX_NAME_LENGTH, nameOfList, OTHER_LISTS } from "./names.ts";
import { cellOf, encodePaths, isObject, MAX_MEMBERS, Path } from "./paths.ts";

/** A group's serialized list columns, by name. */
export type ListColumns = ReadonlyMap<string, Buffer>;

// These limits are separate from those of the other paths, so that arrays take no column away from them.

/** The limit on a group's paths with `[*]`. */
export const MAX_LIST_PATHS = 1_024;
/** A group's arrays may have this many elements together for each event, and for each byte of payload. It limits a step's memory. */
const ELEMENTS = { perEvent: 128, perByte: 1 / 8 };
/** A group ends when an array has no more room, unless it has fewer events than this. Small groups would slow every query. */
const MIN_EVENTS = 1_024;

/** The elements that a group's events have at one path that ends in `[*]`. */
interface List {
  readonly elements: Path;
  /** The list in whose elements these arrays are. */
  readonly outer: List | undefined;
  readonly rows: number[];
  readonly lengths: number[];
  /** The rows with an array that was left out. */
  readonly skipped: Set<number>;
  size: number;
}

/** Builds the list columns of a group. */
export class ListCollector {
  /** Whether the group should take no more events, because the next one's elements might not fit. */
  isFull = false;
  /** By the path of their arrays. */
  readonly #lists = new Map<Path, List>();
  /** Each path that has a column, with the list whose elements are its rows. */
  readonly #paths = new Map<Path, List>();
  /** The rows that may have a path without a column. */
  readonly #others = new Set<number>();
  #row = 0;
  #elementsLeft = 0;

  /** Call it before adding the arrays of an event. */
  startEvent(row: number, payloadBytes: number): void {
    this.#row = row;
    this.#elementsLeft += ELEMENTS.perEvent + ELEMENTS.perByte * payloadBytes;
  }

  /** Notes that a part of the event's payload is not visited, and so may have any array. */
  addUnvisited(): void {
    this.#others.add(this.#row);
  }

  /** Adds the array that the event has at a path. The path must be shorter than {@link MAX_DEPTH}. */
  addArray(array: readonly JsonNode[], path: Path, outer?: List): void {
    if (array.length === 0) return;
    const list = this.#lists.get(path) ?? this.#addList(path, outer);
    if (list === undefined) return this.addUnvisited();
    const row = this.#row;
    const earlier = list.rows.at(-1) === row ? list.lengths.at(-1)! : 0;
    const room = Math.min(MAX_EVENT_ELEMENTS - earlier, MAX_ELEMENTS - list.size, this.#elementsLeft);
    if (array.length > room) {
      list.skipped.add(row);
      return this.addUnvisited();
    }
    if (earlier === 0) {
      list.rows.push(row);
      list.lengths.push(0);
    }
    list.lengths[list.lengths.length - 1]! += array.length;
    const first = list.size;
    list.size += array.length;
    this.#elementsLeft -= array.length;
    if (hasRoomForEvent(first) && !hasRoomForEvent(list.size) && row >= MIN_EVENTS) this.isFull = true;
    for (let at = 0; at < array.length; at += 1) this.#addValue(first + at, array[at]!, list.elements, list);
  }

  /**
   * Call it once, after the last event.
   *
   * @param textBytes The limit on the distinct values of all columns.
   */
  async finish(events: number, textBytes: number): Promise<ListColumns> {
    const used = this.#paths.keys().filter(({ rows }) => rows.length > 0);
    const encoded = await encodePaths(used, (path) => this.#paths.get(path)!.size, textBytes);
    const layouts = new Map<List, Buffer>();
    const columns = new Map([[OTHER_LISTS as string, encodeOthers([...this.#others], events)]]);
    await forEachInTurns(encoded, undefined, ([path, values]) => {
      const list = this.#paths.get(path)!;
      const layout = layouts.getOrInsertComputed(list, () => encodeLayout(layoutOf(list), events));
      columns.set(nameOfList(path.segments)!, Buffer.concat([layout, values]));
    });
    return columns;
  }

  #addValue(element: number, node: JsonNode, path: Path, list: List): void {
    path.add(element, cellOf(node));
    if (typeof node !== "object" || path.segments.length === MAX_DEPTH) return;
    if (Array.isArray(node)) return this.addArray(node, path, list);
    if (!isObject(node)) return;
    const members = (path.members ??= new Map<string, Path>());
    for (const name in node) {
      let member = members.get(name);
      if (member === undefined) {
        if (name.length > MAX_NAME_LENGTH) continue;
        // A limit stays reached, so a path that has a column has had it since its first element.
        if (this.#paths.size === MAX_LIST_PATHS || members.size === MAX_MEMBERS) {
          this.addUnvisited();
          continue;
        }
        member = new Path([...path.segments, name]);
        members.set(name, member);
        this.#paths.set(member, list);
      }
      this.#addValue(element, node[name]!, member, list);
    }
  }

  /** Returns undefined if the group has too many paths. */
  #addList(path: Path, outer: List | undefined): List | undefined {
    if (this.#paths.size === MAX_LIST_PATHS) return undefined;
    const elements = new Path([...path.segments, ANY_ELEMENT]);
    const list = { elements, outer, rows: [], lengths: [], skipped: new Set<number>(), size: 0 };
    this.#lists.set(path, list);
    this.#paths.set(elements, list);
    return list;
  }
}

function hasRoomForEvent(elements: number): boolean {
  return elements + MAX_EVENT_ELEMENTS <= MAX_ELEMENTS;
}

function layoutOf(list: List): Layout {
  // An array that was left out also hides the arrays in its elements.
  let skipped = list.skipped;
  for (let outer = list.outer; outer !== undefined; outer = outer.outer)
    skipped = skipped.union(outer.skipped);
  return { rows: list.rows, lengths: list.lengths, unknown: [...skipped].toSorted((a, b) => a - b) };
}

function encodeOthers(unknown: readonly number[], events: number): Buffer {
  return encodeLayout({ rows: [], lengths: [], unknown }, events);
}

/** The list columns of a group about whose arrays nothing is known. */
export function unknownLists(events: number): ListColumns {
  return new Map([[OTHER_LISTS, encodeOthers([...allRows(events)], events)]]);
}
