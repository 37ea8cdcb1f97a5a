/** Whether a spreadsheet might run this cell of CSV as a formula. A leading apostrophe prevents that. */
export function isFormula(cell: string): boolean {
  return /^([\t\r\n]|\s*[=+\-@＝＋－＠])/.test(cell);
}
