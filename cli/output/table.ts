import { stripVTControlCharacters } from "node:util";

/** Lays out a table as lines. A column is right-aligned unless its title ends with a space. */
export function toTable(titles: readonly string[], rows: readonly (readonly string[])[]): readonly string[] {
  const all = [titles, ...rows];
  const widthOf = (cell: string): number => stripVTControlCharacters(cell).length;
  const widths = titles.map((_, column) =>
    all.reduce((widest, row) => Math.max(widest, widthOf(row[column]!.trimEnd())), 0),
  );
  return all.map((row) =>
    row
      .map((cell, column) => {
        const text = cell.trimEnd();
        const space = " ".repeat(widths[column]! - widthOf(text));
        return titles[column]!.endsWith(" ") ? text + space : space + text;
      })
      .join("  ")
      .trimEnd(),
  );
}
