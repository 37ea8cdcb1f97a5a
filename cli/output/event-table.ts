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
  return {
    row(event) {
      const { cloudEvent, severity } = event;
      const cells = [
        fit(cloudEvent?.type ?? "", type!),
        fit(cloudEvent?.source ?? "", source!),
        fit(attributeOf(cloudEvent, "subject") ?? "", subject!),
      ];
      const rest = available - type! - source! - subject! - 6;
      const level = fit(SEVERITY_NAMES[severity] ?? "", SEVERITY_WIDTH);
      const style = STYLES[severity];
      const time = fit(timeOf(event), TIME_WIDTH);
      const row = [
        styleText("dim", time),
        style === undefined ? level : styleText(style, level),
        ...cells,
        styleText("dim", truncate(cloudEvent?.id ?? "", rest, "end")),
      ];
      return `${row.join("  ")}\n`;
    },
  };
}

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
