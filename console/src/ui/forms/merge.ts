// A three-way merge of a form's values. For example, two people have opened a form with the header A:
//
//   base    { name: "Shop",  headers: [A] }
//   mine    { name: "Mine",  headers: [A, B] }
//   theirs  { name: "Other", headers: [C] }
//   merged  { name: "Mine",  headers: [B, C] }, with a conflict at "name"
import { replaceEqualDeep } from "@tanstack/react-query";

/** A value that both have changed, in different ways. */
export interface Conflict {
  /** Such as "description", "oauth.scope" or "headers[X-Key]". */
  readonly path: string;
  /** Undefined if they have removed it. */
  readonly theirs: unknown;
}

/** The values that a form began with, that it holds now, and that someone else has saved. */
export interface Versions<Values> {
  readonly base: Values;
  readonly mine: Values;
  readonly theirs: Values;
}

/** One entry of a list such as a webhook's headers. Names that differ only in case are the same name. */
interface Row {
  readonly name: string;
  readonly value: string;
}

type Fields = Readonly<Record<string, unknown>>;

/** Whether two plain objects, arrays or primitives have the same content. */
export const isSame = (a: unknown, b: unknown): boolean => replaceEqualDeep(a, b) === a;

/** Combines both people's changes, field by field and row by row. In a conflict, it keeps mine. */
export function mergeEdits<Values>(versions: Versions<Values>): { merged: Values; conflicts: Conflict[] } {
  const conflicts: Conflict[] = [];

  function mergeValue({ base, mine, theirs }: Versions<unknown>, path: string): unknown {
    if (isSame(base, theirs) || isSame(mine, theirs)) return mine;
    if (isSame(base, mine)) return theirs;
    if (isRows(base) && isRows(mine) && isRows(theirs)) return mergeRows({ base, mine, theirs }, path);
    if (isFields(base) && isFields(mine) && isFields(theirs))
      return mergeFields({ base, mine, theirs }, path);
    conflicts.push({ path, theirs });
    return mine;
  }

  function mergeFields({ base, mine, theirs }: Versions<Fields>, path: string): Fields {
    const entries = Object.keys({ ...mine, ...theirs }).map((key) => {
      const field = { base: base[key], mine: mine[key], theirs: theirs[key] };
      return [key, mergeValue(field, path === "" ? key : `${path}.${key}`)] as const;
    });
    return Object.fromEntries(entries);
  }

  function mergeRows({ base, mine, theirs }: Versions<readonly Row[]>, path: string): Row[] {
    function mergeRow(name: string, own: Row | undefined): Row[] {
      const row = {
        base: findRow(base, name)?.value,
        mine: own?.value,
        theirs: findRow(theirs, name)?.value,
      };
      const value = mergeValue(row, `${path}[${name.trim()}]`) as string | undefined;
      return value === undefined ? [] : [{ name, value }];
    }
    const others = theirs.filter(({ name }) => findRow(mine, name) === undefined);
    return [
      ...mine.flatMap((row) => mergeRow(row.name, row)),
      ...others.flatMap(({ name }) => mergeRow(name, undefined)),
    ];
  }

  return { merged: mergeValue(versions, "") as Values, conflicts };
}

/** Finds the row with a name, as the user may have typed it. */
export function findRow(rows: readonly Row[], name: string): Row | undefined {
  return rows.find((row) => row.name.trim().toLowerCase() === name.trim().toLowerCase());
}

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isRows(value: unknown): value is readonly Row[] {
  return Array.isArray(value) && value.every((each) => isFields(each) && "name" in each && "value" in each);
}
