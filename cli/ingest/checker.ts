import { DAY_MS } from "../../lib/core/time-units.ts";
import { withoutKeyOfAnotherEvent } from "../../lib/frontend/cloudevents/keys.ts";
import { isKnownLevel } from "../../lib/frontend/cloudevents/severity.ts";
import { attributeOf, type CloudEvent, dataOf } from "../../sdk/index.ts";
import { withoutControls } from "../output/control-characters.ts";
import { isJsonType, jsonTextOf } from "../output/payload.ts";
import { type Conflict, createConflictDetector } from "./conflicts.ts";
import { isHeaderRow, parseHeader, ROUNDED_NUMBER } from "./csv-row.ts";
import { type Rejection } from "./ledger.ts";
import { type InputRecord, ROWS_ADVICE } from "./record.ts";

/** Weir reads JSON in other charsets too, which this command does not decode. */
function isUtf8Json(type: string): boolean {
  return isJsonType(type) && !/;\s*charset="?(?!"?utf-?8)/i.test(type);
}

/** Whether an invalid record seems to come from an ordinary table or log, rather than to be a faulty event. */
function isOrdinaryRow({ row, header, raw }: InputRecord, violations: Rejection["violations"]): boolean {
  if (row !== undefined || violations.every(({ field }) => field === "")) return false;
  return header === undefined
    ? !raw.includes('"specversion"')
    : !isHeaderRow(parseHeader(header)?.names ?? []);
}

/** The reason is the same for a time in the future, but the server then names another setting. */
function isTooOld(violations: Rejection["violations"]): boolean {
  return violations.some(
    ({ reason, description }) => reason === "TIME_OUT_OF_WINDOW" && description.includes("WEIR_TIME_BEHIND"),
  );
}

/** Rows with default ids cannot conflict, so they need not be remembered. */
function canConflict({ row }: InputRecord): boolean {
  return row?.id === undefined;
}

/** Checks the records of one run before they are sent, and tells the user what it finds. */
export interface Checker {
  /** Names the input that later messages refer to. */
  startFile(name: string): void;
  /** Returns the record's event, or why it must not be sent. Prints any warnings. */
  check(record: InputRecord): { readonly event: CloudEvent } | { readonly rejection: Rejection };
  /** Takes note of a record that an earlier run finished, so that conflicts with it are found. */
  remember(record: InputRecord): void;
  reportRejection(line: number, rejection: Rejection): void;
  reportTitle(this: void, line: number): void;
}

/** How many messages of one kind a run prints. A dry run prints every rejection, because it writes no refused file. */
const MAX_MESSAGES = 5;
const MAX_MESSAGE_LENGTH = 500;
const OLD_MS = DAY_MS;

const CONFLICTS: Readonly<Record<Conflict, string>> = {
  identity:
    "An earlier record has the same source, id and time but different content, and Weir stores only the first. Give this event its own id.",
  key: "An earlier record has the same source, tenant and idempotency key but different content, and Weir stores only the first. Give this event its own key.",
};

/** Creates a checker that passes each message, without a line ending, to `print`. */
export function createChecker(print: (message: string) => void, isDryRun = false): Checker {
  let file = "";
  const counts = new Map<string, number>();
  const report = (kind: string, max: number, line: number, text: string): void => {
    const count = (counts.get(kind) ?? 0) + 1;
    counts.set(kind, count);
    if (count <= max) print(withoutControls(`${file}:${String(line)}: ${text.slice(0, MAX_MESSAGE_LENGTH)}`));
    else if (count === max + 1 && max > 1) print(`Further ${kind} are not shown.`);
  };
  let hasForgotten = false;
  const findConflict = createConflictDetector(() => {
    if (!hasForgotten)
      print("warning: Conflicts between records more than 500,000 events apart may go unreported.");
    hasForgotten = true;
  });

  const unknownLevels = new Set<string>();
  const warnAboutLevel = (level: string | undefined, field: string, line: number): void => {
    if (level === undefined) {
      report("missing levels", 1, line, `warning: This row has no ${field}, so its event has no severity.`);
      return;
    }
    if (isKnownLevel(level) || unknownLevels.has(level) || unknownLevels.size > MAX_MESSAGES) return;
    unknownLevels.add(level);
    const text = `warning: Weir does not know the level ${JSON.stringify(level)}, so events with it have no severity. Find them by ext.severitytext.`;
    report("unknown levels", MAX_MESSAGES, line, text);
  };

  const warnAbout = (event: CloudEvent, { line, row }: InputRecord): void => {
    const [data, type, time] = [
      dataOf(event),
      attributeOf(event, "datacontenttype"),
      attributeOf(event, "time"),
    ];
    if (data !== undefined && type !== undefined && isUtf8Json(type) && jsonTextOf(data) === undefined) {
      const text = `warning: The data is declared as ${type} but is not JSON. It is sent as it is.`;
      report("warnings about data", MAX_MESSAGES, line, text);
    }
    if (ROUNDED_NUMBER.test(event.id)) {
      const text = `warning: The id ${event.id} looks like a number that a spreadsheet has rounded.`;
      report("warnings about ids", MAX_MESSAGES, line, text);
    }
    if (time !== undefined && Date.parse(time) < Date.now() - OLD_MS) {
      const text =
        "warning: This event is more than a day old. Old events trigger webhooks just as new ones do.";
      report("old events", 1, line, text);
    }
    const subjectFrom = row?.options.subjectFrom;
    if (subjectFrom !== undefined && attributeOf(event, "subject") === undefined)
      report(
        "missing subjects",
        1,
        line,
        `warning: This row has no ${subjectFrom}, so its event has no subject.`,
      );
    const severityFrom = row?.options.severityFrom;
    if (severityFrom !== undefined) warnAboutLevel(attributeOf(event, "severitytext"), severityFrom, line);
    if (time === undefined && isDryRun)
      report("missing times", 1, line, "warning: This event has no time, which Weir requires by default.");
  };

  return {
    startFile(name) {
      file = name === "-" ? "stdin" : name;
    },
    check(record) {
      const { event: parsed, violations } = record.parse();
      if (parsed === undefined) {
        const faults = violations
          .map(({ field, description }) => (field === "" ? description : `${field}: ${description}`))
          .join("; ");
        const message = isOrdinaryRow(record, violations)
          ? `The record is not a CloudEvent. ${ROWS_ADVICE} ${faults}`
          : faults;
        return { rejection: { reason: violations[0]?.reason ?? "MALFORMED", message, violations } };
      }
      const event = withoutKeyOfAnotherEvent(parsed);
      const conflict = canConflict(record) ? findConflict(event) : undefined;
      if (conflict !== undefined)
        return { rejection: { reason: "CONFLICT", message: CONFLICTS[conflict], violations: [] } };
      warnAbout(event, record);
      return { event };
    },
    remember(record) {
      if (!canConflict(record)) return;
      const { event } = record.parse();
      if (event !== undefined) findConflict(withoutKeyOfAnotherEvent(event));
    },
    reportRejection(line, { message, violations }) {
      const details = violations
        .map(({ description }) => description)
        .filter((each) => !message.includes(each));
      const text = `refused: ${[message, ...details].join(" ")}`;
      if (isTooOld(violations))
        report("records that are too old", 1, line, `${text} Other records that are too old get no message.`);
      else report("refused records", isDryRun ? Infinity : MAX_MESSAGES, line, text);
    },
    reportTitle: (line) =>
      report("skipped lines", MAX_MESSAGES, line, "Skipped, because it is above the header."),
  };
}
