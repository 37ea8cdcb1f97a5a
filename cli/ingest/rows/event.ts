import { parseCloudEvent, type ParsedEvent } from "../../../sdk/index.ts";
import { invalidField } from "../record.ts";
import { readTime } from "./time.ts";
import { type RowOptions } from "../reading-options.ts";

const NUMBER = /^-?\d+(?:\.\d+)?$/;

/** A row of a table, or a JSON object. */
export interface Row {
  /** The payload, which must be valid JSON. */
  readonly json: string;
  /** Returns the text of a column or field, or undefined if it has no value. */
  textOf(field: string): string | undefined;
}

/** Makes the event whose payload is the row. `defaultId` is undefined if the options name the field with the id. */
export function toEvent(row: Row, defaultId: string | undefined, options: RowOptions): ParsedEvent {
  const { source, type, timeFrom, idFrom, subjectFrom, severityFrom } = options;
  const written = row.textOf(timeFrom);
  if (written === undefined) return invalidField(timeFrom, "The row has no time here (--time-from).");
  const result = readTime(written, options);
  if ("error" in result) return invalidField(timeFrom, result.error);

  const id = idFrom === undefined ? defaultId : row.textOf(idFrom);
  if (id === undefined) return invalidField(idFrom ?? "id", "The row has no id here (--id-from).");
  const subject = subjectFrom === undefined ? undefined : row.textOf(subjectFrom);

  // Some loggers pad their levels to one width.
  const level = severityFrom === undefined ? undefined : row.textOf(severityFrom)?.trim() || undefined;
  // 30 is INFO in pino and WARNING in Python. Storing the row without a severity would make a corrected import conflict.
  if (severityFrom !== undefined && NUMBER.test(level ?? ""))
    return invalidField(
      severityFrom,
      "The level is a number, and loggers use different scales. Give --severity-from a field with the level's name, or omit that option and filter by the number.",
    );

  const attributes = JSON.stringify({
    specversion: "1.0",
    id,
    source,
    type,
    subject,
    time: result.time,
    severitytext: level,
  });
  return parseCloudEvent(`${attributes.slice(0, -1)},"data":${row.json}}`);
}
