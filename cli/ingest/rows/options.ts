import { InvalidArgumentError, Option } from "commander";

import { parseCloudEvent } from "../../../sdk/index.ts";
import { type WeirCommand } from "../../command/command.ts";
import { parseTimeZone } from "../../command/time-zone.ts";
import { UsageError } from "../../command/usage-error.ts";
import { isObject } from "../../files/exact-json.ts";
import { splitRow } from "../csv-row.ts";
import { type Notation, type RowOptions } from "../reading-options.ts";

/** The same options as the command line has them. */
export interface RowFlags extends Partial<RowOptions> {
  readonly rowsAsData?: true;
}

/** Adds --rows-as-data and the options that go with it, under their own heading. */
export function addRowOptions(command: WeirCommand): void {
  const options = [
    new Option(
      "--rows-as-data",
      "send each row of a table, or each JSON object, as the payload of one event",
    ),
    new Option("--source <source>", "the source of every event, such as /shop (required)"),
    new Option("--type <type>", "the type of every event, such as com.acme.sale.made (required)"),
    new Option(
      "--time-from <field>",
      "the column or JSON field with the event's time, such as 'Sold at' or meta.ts (required)",
    ),
    new Option(
      "--id-from <field>",
      "the column or field with the event's id (default: the row's hash, and its number among equal rows)",
    ),
    new Option("--subject-from <field>", "the column or field with the event's subject"),
    new Option(
      "--severity-from <field>",
      "the column or field with the name of a log level, such as WARNING",
    ),
    new Option(
      "--numbers <columns>",
      "the columns whose cells are numbers, separated by commas; other cells stay text",
    ).argParser(parseColumns),
    new Option(
      "--decimal-mark <mark>",
      "whether those numbers are written like 1,234.50 or like 1.234,50",
    ).choices(["point", "comma"]),
    new Option("--date-order <order>", "whether 01/02/2026 begins with the day or with the month").choices([
      "dmy",
      "mdy",
    ]),
  ];
  for (const option of options) command.addOption(option.helpGroup("Ordinary tables and logs:"));
}

function parseColumns(text: string): readonly string[] {
  const { cells = [] } = splitRow(text, { delimiter: ",", trim: true });
  if (cells.length > 0 && !cells.includes("")) return cells;
  throw new InvalidArgumentError("Name the columns as a CSV header does, such as 'Units,Total amount'.");
}

/** Returns the options of --rows-as-data, or undefined without that flag. Throws a UsageError if they are invalid. */
export function rowOptionsOf(flags: RowFlags): RowOptions | undefined {
  const { source, type, timeFrom, idFrom, subjectFrom, severityFrom, numbers } = flags;
  if (flags.rowsAsData === undefined) {
    const values = [source, type, timeFrom, idFrom, subjectFrom, severityFrom, numbers];
    if (values.every((value) => value === undefined)) return undefined;
    throw new UsageError(
      "--source, --type, --time-from, --id-from, --subject-from, --severity-from and --numbers need --rows-as-data.",
    );
  }
  if (!source || !type || !timeFrom) {
    throw new UsageError(
      "--rows-as-data needs --source, --type and --time-from, as in --source /shop --type com.acme.sale.made --time-from 'Sold at'.",
    );
  }
  if ([idFrom, subjectFrom, severityFrom].includes(""))
    throw new UsageError("--id-from, --subject-from and --severity-from need the name of a column or field.");
  const { violations } = parseCloudEvent(JSON.stringify({ specversion: "1.0", id: "1", source, type }));
  if (violations !== undefined)
    throw new UsageError(violations.map(({ field, description }) => `--${field}: ${description}`).join(" "));
  return { source, type, timeFrom, idFrom, subjectFrom, severityFrom, numbers, ...notationOf(flags) };
}

/** Returns the notation that the command line gives, and otherwise the saved one. */
export function notationOf(given: Notation, saved: Notation = {}): Notation {
  return {
    timeZone: given.timeZone ?? saved.timeZone,
    null: given.null ?? saved.null,
    dateOrder: given.dateOrder ?? saved.dateOrder,
    decimalMark: given.decimalMark ?? saved.decimalMark,
  };
}

/** Whether the options in a refused file, which users edit, are still valid. */
export function isRowOptions(value: unknown): value is RowOptions {
  if (!isObject(value)) return false;
  const { numbers = [], timeZone, ...texts } = value;
  return (
    ["source", "type", "timeFrom"].every((name) => name in texts) &&
    Array.isArray(numbers) &&
    [...numbers, ...Object.values(texts)].every((each) => typeof each === "string") &&
    (timeZone === undefined || isTimeZone(timeZone))
  );
}

function isTimeZone(name: unknown): boolean {
  try {
    return typeof name === "string" && parseTimeZone(name) !== "";
  } catch {
    return false;
  }
}
