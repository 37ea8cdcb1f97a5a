/** A spreadsheet may skip spaces and invisible characters before a formula. */
const FORMULA = /^(?:[\t\r\n]|[\s\p{Cc}\p{Cf}]*[=+\-@＝＋－＠])/u;
const NEGATIVE_NUMBER = /^-\d+(?:\.\d+)?$/;

/**
 * Puts an apostrophe before a cell of CSV that a spreadsheet might run as a formula. Different cells stay different, because
 * `=1` becomes `'=1`, and `'=1` becomes `''=1`.
 */
export function escapeFormula(cell: string): string {
  const text = cell.replace(/^'+/, "");
  return FORMULA.test(text) && !NEGATIVE_NUMBER.test(text) ? `'${cell}` : cell;
}
