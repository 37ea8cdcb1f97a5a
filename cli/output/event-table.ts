import { styleText } from "node:util";

import { attributeOf, type Event, Severity } from "../../sdk/index.ts";
import { toDate } from "../command/time.ts";
import { withoutControls } from "./control-characters.ts";

/** Formats events as table rows. */
export interface EventTable {
  /** Includes the trailing newline. */
  row(this: void, event: Event): string;
}

const TIME_WIDTH = 24;
const SEVERITY_WIDTH = 5;
/** The width of the time and severity columns, including their separators. */
const LEFT_WIDTH = TIME_WIDTH + SEVERITY_WIDTH + 4;
const MIN_WIDTH = 80;
const MAX_COLUMN_WIDTH = 40;

/** Indexed by Severity. */
const SEVERITY_NAMES = ["", "TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];

type Style = Parameters<typeof styleText>[0];
const STYLES: Partial<Record<Severity, Style>> = {
  [Severity.TRACE]: "dim",
  [Severity.DEBUG]: "dim",
  [Severity.WARN]: "yellow",
  [Severity.ERROR]: "red",
  [Severity.FATAL]: ["red", "bold"],
};

/**
 * Creates a table of time, severity, type, source, subject and id, truncated to the terminal's width. It is coloured by
 * severity unless NO_COLOR is set.
 */
export function createEventTable(columns: number): EventTable {
  // Type and source are the most informative. The id comes last and takes the remaining width.
  const available = Math.max(columns, MIN_WIDTH) - LEFT_WIDTH;
  const [type, source, subject] = [0.34, 0.24, 0.18].map((part) => Math.floor(available * part));
  const rest = available - type! - source! - subject! - 6;
  return {
    row: (event) =>
      formatRow(event, [
        fit(typeOf(event), type!),
        fit(event.cloudEvent?.source ?? "", source!),
        fit(subjectOf(event), subject!),
        styleText("dim", truncate(event.cloudEvent?.id ?? "", rest, "end")),
      ]),
  };
}

/**
 * Creates a table of search results, as a function that formats one page at a time. The first rows come with a header,
 * and the columns widen to fit each page. The last column is the event's name, which is never truncated, so that it can
 * be pasted into `weir get` or `weir where`.
 */
export function createResultTable(): (page: readonly Event[]) => string {
  let [type, subject, hasHeader] = ["TYPE".length, "SUBJECT".length, false];
  const widthOf = (width: number, cells: readonly string[]): number =>
    Math.min(MAX_COLUMN_WIDTH, Math.max(width, ...cells.map(({ length }) => length)));
  return (page) => {
    [type, subject] = [widthOf(type, page.map(typeOf)), widthOf(subject, page.map(subjectOf))];
    const titles = [fit("TIME", TIME_WIDTH), "LEVEL", fit("TYPE", type), fit("SUBJECT", subject), "EVENT"];
    const header = hasHeader ? "" : `${styleText("bold", titles.join("  "))}\n`;
    hasHeader = true;
    const rows = page.map((event) =>
      formatRow(event, [fit(typeOf(event), type), fit(subjectOf(event), subject), event.name]),
    );
    return header + rows.join("");
  };
}

/** A line with the event's time and severity, followed by `cells`. */
function formatRow(event: Event, cells: readonly string[]): string {
  const level = fit(SEVERITY_NAMES[event.severity] ?? "", SEVERITY_WIDTH);
  const style = STYLES[event.severity];
  const time = styleText("dim", fit(timeOf(event), TIME_WIDTH));
  return `${[time, style === undefined ? level : styleText(style, level), ...cells].join("  ")}\n`;
}

const typeOf = ({ cloudEvent }: Event): string => cloudEvent?.type ?? "";
const subjectOf = ({ cloudEvent }: Event): string => attributeOf(cloudEvent, "subject") ?? "";

/** The event's time, or its receive time if it has none. */
function timeOf({ cloudEvent, receiveTime }: Event): string {
  const attr = cloudEvent?.attributes["time"]?.attr;
  const time = attr?.case === "ceTimestamp" ? attr.value : { seconds: 0n, nanos: 0, ...receiveTime };
  return toDate(time).toISOString();
}

function fit(text: string, width: number): string {
  return truncate(text, width).padEnd(width);
}

/** Truncates text to a width, keeping its start or its end. Similar ids usually differ at the end. */
function truncate(given: string, width: number, kept: "start" | "end" = "start"): string {
  const text = withoutControls(given);
  if (text.length <= width) return text;
  const available = Math.max(0, width - 1);
  return kept === "start" ? `${text.slice(0, available)}…` : `…${text.slice(text.length - available)}`;
}
