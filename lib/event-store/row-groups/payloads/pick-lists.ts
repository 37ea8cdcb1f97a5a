import { ANY_ELEMENT } from "#core/search/terms.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type ListColumns } from "./collect-lists.ts";
import { encodeLayout, type Layout, type ListCells, pickList, sizeOf } from "./list-column.ts";
import { type ListName, nameOfList, OTHER_LISTS, pathOfName } from "./names.ts";
import { encodePaths, namesIn, Path, type PickedColumns } from "./paths.ts";

/**
 * The list columns of a new group with `events` rows of other groups. Nothing of the other rows remains, not even the name of
 * a path that only they have.
 */
export async function pickLists(
  picked: readonly PickedColumns[],
  events: number,
  textBytes: number,
): Promise<ListColumns> {
  const columns = new Map<string, Buffer>();
  const layouts = new Map<Path, Layout>();
  await forEachInTurns(namesIn(picked), undefined, (name) => {
    const values = new Path(pathOfName(name as ListName));
    const lists = picked.map((each) => pickColumn(each, name as ListName));
    let firstElement = 0;
    for (const list of lists) {
      values.addAll(list.values, firstElement);
      firstElement += sizeOf(list.layout);
    }
    const layout = {
      rows: lists.flatMap((list) => list.layout.rows),
      lengths: lists.flatMap((list) => list.layout.lengths),
      unknown: lists.flatMap((list) => list.layout.unknown),
    };
    if (name === OTHER_LISTS) columns.set(name, encodeLayout(layout, events));
    // The unknown rows of a column are also unknown in OTHER_LISTS, which stands in for it once it is gone.
    else if (values.rows.length > 0) layouts.set(values, layout);
  });
  const encoded = await encodePaths(layouts.keys(), (path) => sizeOf(layouts.get(path)!), textBytes);
  for (const [path, values] of encoded)
    columns.set(
      nameOfList(path.segments)!,
      Buffer.concat([encodeLayout(layouts.get(path)!, events), values]),
    );
  return columns;
}

/** A group that lacks a column may still have elements of its array. They must line up with those of the array's other columns. */
function pickColumn({ columns, newRows }: PickedColumns, name: ListName): ListCells {
  const own = columns.get(name);
  if (own !== undefined) return pickList(own, newRows);
  const standIn = pickList(columns.get(OTHER_LISTS)!, newRows);
  const path = pathOfName(name)!;
  const elements = columns.get(nameOfList(path.slice(0, path.lastIndexOf(ANY_ELEMENT) + 1))!);
  if (elements === undefined) return standIn;
  const { layout } = pickList(elements, newRows);
  return { layout: { ...layout, unknown: standIn.layout.unknown }, values: standIn.values };
}
