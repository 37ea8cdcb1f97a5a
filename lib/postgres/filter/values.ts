import { type Glob, type Operator } from "#core/filter/tree.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

/** SQL that is false for every row. */
export const NO_ROWS = "false";

/** Whether PostgreSQL can store a text. If not, no row contains it. */
export function isStorable(text: string): boolean {
  return !text.includes("\0") && text.isWellFormed();
}

/** SQL: `expression op text`, compared by code point. The expression must have collation "C". */
export function compareText(expression: string, op: Operator, text: string, { bind }: Parameters): string {
  if (isStorable(text)) return `${expression} ${op} ${bind(text, "text")}`;
  if (op === "=") return NO_ROWS;
  // No stored text contains NUL or a lone surrogate, so compare with the nearest storable text instead.
  const at = text.search(/\0|\p{Surrogate}/u);
  const before = text.slice(0, at);
  const isBelow = op === "<" || op === "<=";
  if (text[at] === "\0") return `${expression} ${isBelow ? "<=" : ">"} ${bind(before, "text")}`;
  return `${expression} ${isBelow ? "<" : ">="} ${bind(`${before}\ue000`, "text")}`;
}

/** The glob as a LIKE pattern; undefined if no stored text can match. */
export function likePattern({ runs }: Pick<Glob, "runs">): string | undefined {
  return runs.every(isStorable) ? runs.map((run) => run.replaceAll(/[\\%_]/g, "\\$&")).join("%") : undefined;
}

const MAX_INT8 = 2n ** 63n - 1n;

/** SQL: `expression op decimal` for an integer column, in a form that the column's index serves. */
export function compareInteger(
  expression: string,
  op: Operator,
  decimal: string,
  { bind }: Parameters,
): string {
  const { floor, isWhole } = floorOf(decimal);
  if (op === "=") return isWhole && isInt8(floor) ? `${expression} = ${bind(floor, "int8")}` : NO_ROWS;
  // "> 1.5", "> 1" and ">= 1.5" all become ">= 2".
  const bound = isWhole && (op === "<" || op === ">=") ? floor : floor + 1n;
  const isBelow = op === "<" || op === "<=";
  if (!isInt8(bound)) return bound > 0n === isBelow ? "true" : NO_ROWS;
  return `${expression} ${isBelow ? "<" : ">="} ${bind(bound, "int8")}`;
}

function isInt8(value: bigint): boolean {
  return -MAX_INT8 <= value && value <= MAX_INT8;
}

/** The floor of a number in plain decimal notation, and whether the number is an integer. */
function floorOf(decimal: string): { readonly floor: bigint; readonly isWhole: boolean } {
  const [integer, fraction] = decimal.split(".");
  if (fraction === undefined) return { floor: BigInt(decimal), isWhole: true };
  return { floor: BigInt(integer!) - (decimal.startsWith("-") ? 1n : 0n), isWhole: false };
}
