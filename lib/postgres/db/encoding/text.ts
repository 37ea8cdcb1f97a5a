import { utf8Length } from "#core/encoding/utf8.ts";

// Records can come from any producer. These helpers make their values safe for PostgreSQL columns.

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
