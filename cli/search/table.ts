import { styleText } from "node:util";

import { attributeOf, type Event, Severity } from "../../sdk/index.ts";
import { nameOf } from "../command/layout.ts";
import { toDate } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";

/** The header and rows of search results. Each includes its newline. */
export interface ResultTable {
  readonly header: string;
  row(this: void, event: Event): string;
}

const TITLES = ["TIME", "LEVEL", "TYPE", "SUBJECT"];
const MAX_COLUMN_WIDTH = 40;

/**
 * Creates a table whose columns fit the first page of results. The last column is the event's name, which is never
 * truncated, so that it can be pasted into `weir get` or `weir where`.
 */
export function createResultTable(firstPage: readonly Event[]): ResultTable {
  const sample = [TITLES, ...firstPage.map(cellsOf)];
  const widths = TITLES.map((_, column) =>
    Math.min(MAX_COLUMN_WIDTH, Math.max(...sample.map((cells) => cells[column]!.length))),
  );
  const fit = (cell: string, column: number): string => {
    const width = widths[column]!;
    return cell.length > width ? `${cell.slice(0, width - 1)}…` : cell.padEnd(width);
  };
  return {
    header: `${styleText("bold", [...TITLES.map(fit), "EVENT"].join("  "))}\n`,
    row(event) {
      const [time = "", level = "", ...rest] = cellsOf(event).map(fit);
      const colour =
        event.severity >= Severity.ERROR ? "red" : event.severity === Severity.WARN ? "yellow" : "reset";
      return `${[styleText("dim", time), styleText(colour, level), ...rest, event.name].join("  ")}\n`;
    },
  };
}

function cellsOf({ cloudEvent, receiveTime, severity }: Event): string[] {
  const attr = cloudEvent?.attributes["time"]?.attr;
  return [
    toDate(attr?.case === "ceTimestamp" ? attr.value : receiveTime!).toISOString(),
    severity === Severity.UNSPECIFIED ? "" : nameOf(Severity, severity).toUpperCase(),
    withoutControls(cloudEvent?.type ?? ""),
    withoutControls(attributeOf(cloudEvent, "subject") ?? ""),
  ];
}
