import { type ParsedEvent } from "../../sdk/index.ts";
import { type RowOptions } from "./reading-options.ts";

/** One record of the input, which may or may not be a valid event. */
export interface InputRecord {
  /** The number of its last line, starting at 1. */
  readonly line: number;
  /** The original bytes, truncated if the record is too long. Resume files hold a hash of them. */
  readonly raw: Buffer;
  /** The byte offset in the input just after this record. */
  readonly position: number;
  /** The header of a CSV row. */
  readonly header?: string;
  /** Set if the record is a payload, as with --rows-as-data. */
  readonly row?: RowOrigin;
  parse(): ParsedEvent;
}

/** What is needed besides a row's text to make its event again. */
export interface RowOrigin {
  /** The default id, or undefined if a field of the row has the id. */
  readonly id: string | undefined;
  readonly options: RowOptions;
}

/** What a record means. It has `raw` and `header` if they differ from the input's, as in a refused file. */
export type RecordContent = Pick<InputRecord, "parse" | "row" | "header"> & { readonly raw?: Buffer };

/** The most that is held in memory for one record. Weir's event size limit is far lower. */
export const MAX_RECORD_BYTES: number = 16 * 1024 * 1024;
/** How much of an oversized record is kept. */
export const KEPT_BYTES = 1024;

export const ENCODING_ADVICE = "Name the file's encoding, for example with --encoding windows-1252.";

export const ROWS_ADVICE =
  "To send each row of an ordinary table or log as the payload of an event, add --rows-as-data.";

/** The result of parsing a record that is not an event. */
export function invalid(description: string, reason: "MALFORMED" | "TOO_LARGE" = "MALFORMED"): ParsedEvent {
  return { violations: [{ field: "", description, reason }] };
}

/** The result of parsing a record with an invalid cell or field. */
export function invalidField(field: string, description: string): ParsedEvent {
  return { violations: [{ field, description, reason: "INVALID_ATTRIBUTES" }] };
}
