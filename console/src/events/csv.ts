import { escapeFormula } from "#frontend/csv.ts";

/** Formats one CSV record (RFC 4180). A cell that a spreadsheet would run as a formula gets a leading apostrophe. */
export function csvRecord(cells: readonly string[]): string {
  const quoted = cells.map((cell) => `"${escapeFormula(cell).replaceAll('"', '""')}"`);
  return `${quoted.join()}\r\n`;
}
