import { type Notation } from "../reading-options.ts";

const PLAIN = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?([eE][+-]?\d+)?$/;
/** The whole part of a number that has thousands separators, by decimal mark. Indian notation has groups of two. */
const GROUPED = {
  point: /^[+-]?[1-9]\d{0,2}(?:[,\s'’]\d{2,3})*[,\s'’]\d{3}(?=\.|$)/,
  comma: /^[+-]?[1-9]\d{0,2}(?:[.\s'’]\d{3})+(?=,|$)/,
};
/** One and a fraction, or over a thousand. */
const AMBIGUOUS_POINT = /^[+-]?[1-9]\d{0,2}\.\d{3}$/;

/**
 * Converts a cell to a JSON number with the same digits, or says why it cannot. Without a decimal mark, it accepts only
 * a number that has one meaning in a table with this delimiter.
 */
export function toJsonNumber(
  cell: string,
  mark: Notation["decimalMark"],
  delimiter: string,
): { readonly number: string } | { readonly error: string } {
  const text = cell.trim().replace(/^\u2212/, "-");
  // Spreadsheets separate cells with semicolons in the countries that write a decimal comma.
  const isAmbiguous = mark === undefined && delimiter === ";" && AMBIGUOUS_POINT.test(text);
  const number = isAmbiguous ? undefined : read(text, mark);
  if (number !== undefined) return { number };

  const quoted = JSON.stringify(cell.slice(0, 64));
  if (read(text, "point") === undefined && read(text, "comma") === undefined) {
    return {
      error: `${quoted} is not a number. Write it like -1234.50, without a currency or unit. If it stands for a missing value, name it with --null.`,
    };
  }
  if (mark !== undefined) return { error: `${quoted} is not a number with a decimal ${mark}.` };
  return {
    error: `${quoted} depends on the file's notation. Add --decimal-mark point for 1,234.50, or --decimal-mark comma for 1.234,50.`,
  };
}

function read(text: string, mark: Notation["decimalMark"]): string | undefined {
  let plain = text;
  if (mark !== undefined) plain = text.replace(GROUPED[mark], (whole) => whole.replaceAll(/[^\d+-]/g, ""));
  if (mark === "comma") {
    if (plain.includes(".")) return undefined;
    plain = plain.replace(",", ".");
  }
  const [match, sign, whole = "", fraction, exponent = ""] = PLAIN.exec(plain) ?? [];
  if (match === undefined) return undefined;
  const integer = whole.replace(/^0+/, "") || "0";
  return `${sign === "-" ? "-" : ""}${integer}${fraction ? `.${fraction}` : ""}${exponent}`;
}
