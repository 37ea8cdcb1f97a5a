import { type Segment } from "#core/filter/tree.ts";
import { ANY_ELEMENT } from "#core/search/terms.ts";

/** The name of one of a group's payload columns: "$", and then a path as a JSON array, or one of the words below. */
export type PayloadName = `$${string}`;

/** The event's position in the log. */
export const PARTITION = "$partition";
export const OFFSET = "$offset";
/** The size of the payload in bytes. Only the groups of OpenSearch have it, to compare them with their documents. */
export const SIZE = "$size";
/** True for an erased event. Unknown for an event whose payload the columns may lack. */
export const ERASED = "$erased";
/** Stands in for every path without a column of its own. It is unknown for the events that have such a path. */
export const OTHER_PATHS = "$other";

/** The name of one of a group's list columns: "*", and then a path as a JSON array with null for `[*]`, or the word below. */
export type ListName = `*${string}`;

/** Like {@link OTHER_PATHS}, for the paths with `[*]`. */
export const OTHER_LISTS = "*other";

/** Longer paths, and paths with a longer name, get no column. */
export const MAX_DEPTH = 8;
export const MAX_NAME_LENGTH = 128;

/** The name of a path's column; undefined if no group has one, as for a path into an array. */
export function nameOfPath(path: readonly Segment[]): PayloadName | undefined {
  const isKept = path.every((each) => typeof each === "string" && each.length <= MAX_NAME_LENGTH);
  return isKept && path.length > 0 && path.length <= MAX_DEPTH ? `$${JSON.stringify(path)}` : undefined;
}

/** The name of the list column of a path with `[*]`; undefined if no group has one, as for a path with an index. */
export function nameOfList(path: readonly Segment[]): ListName | undefined {
  const isKept = nameOfPath(path.map((each) => (each === ANY_ELEMENT ? "" : each))) !== undefined;
  if (!isKept || !path.includes(ANY_ELEMENT)) return undefined;
  return `*${JSON.stringify(path.map((each) => (each === ANY_ELEMENT ? null : each)))}`;
}

/** The path of a column; undefined if it has one of the words above for a name. */
export function pathOfName(name: PayloadName | ListName): readonly Segment[] | undefined {
  if (name[1] !== "[") return undefined;
  return (JSON.parse(name.slice(1)) as (string | null)[]).map((each) => each ?? ANY_ELEMENT);
}

/** Whether a part of a group is a list column. */
export function isListName(part: string | number): part is ListName {
  return typeof part === "string" && part.startsWith("*");
}

/** Whether a part of a group is a payload column. */
export function isPayloadName(part: string | number): part is PayloadName {
  return typeof part === "string" && part.startsWith("$");
}
