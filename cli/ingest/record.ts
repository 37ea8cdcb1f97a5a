import { type ParsedEvent } from "../../sdk/index.ts";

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
  parse(): ParsedEvent;
}

/** The most that is held in memory for one record. Weir's event size limit is far lower. */
export const MAX_RECORD_BYTES: number = 16 * 1024 * 1024;
/** How much of an oversized record is kept. */
export const KEPT_BYTES = 1024;

export const ENCODING_ADVICE = "Name the file's encoding, for example with --encoding windows-1252.";

/** The result of parsing a record that is not an event. */
export function invalid(description: string, reason: "MALFORMED" | "TOO_LARGE" = "MALFORMED"): ParsedEvent {
  return { violations: [{ field: "", description, reason }] };
}
