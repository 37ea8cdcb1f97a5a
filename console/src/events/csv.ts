/** Formats one CSV record (RFC 4180). A cell that a spreadsheet would run as a formula gets a leading apostrophe. */
export function csvRecord(cells: readonly string[]): string {
  const quoted = cells.map((cell) => {
    const isFormula = /^(?:\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(cell) && !/^-\d+(?:\.\d+)?$/.test(cell);
    return `"${isFormula ? "'" : ""}${cell.replaceAll('"', '""')}"`;
  });
  return `${quoted.join()}\r\n`;
}
