import { utf8Length } from "#core/encoding/utf8.ts";

// Records can come from any producer. These limits and helpers make their values safe for PostgreSQL columns.

/** How many bytes of a record's key or value the dead-letter index keeps. */
export const PREVIEW_BYTES = 512;

/**
 * How many UTF-8 bytes of each text the dead-letter index keeps. The attribute limits equal the default ingest limits,
 * so attributes that came through Weir are not truncated.
 */
export const DEAD_LETTER_TEXT_BYTES = {
  source: 1_024,
  id: 512,
  type: 256,
  subject: 1_024,
  principal: 1_024,
  detail: 2_048,
} as const;

/**
 * Truncates text to `maxBytes` at a character boundary and appends "…". A truncated text is longer than the limit, so
 * it never equals one that was not truncated.
 */
export function truncateText(text: string, maxBytes: number): string {
  if (utf8Length(text) <= maxBytes) return text;
  let bytes = 0;
  let end = 0;
  for (const character of text) {
    bytes += utf8Length(character);
    if (bytes > maxBytes) break;
    end += character.length;
  }
  return `${text.slice(0, end)}…`;
}

/** PostgreSQL text cannot contain NUL. */
export function replaceNul(text: string): string {
  return text.replaceAll("\0", "\uFFFD");
}
