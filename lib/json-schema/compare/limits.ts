import { type Schema } from "#core/openapi.ts";
import { type Finding, finding } from "./finding.ts";
import { type Path } from "./path.ts";

/** The keywords that `compareRanges` covers. */
export const RANGE: RegExp = /^(m|exclusiveM)(in|ax)imum$/;

/** The finding for a value that is allowed less or more. `change` is a sentence. */
export function describeLimit(path: Path, change: string, isNarrower: boolean): Finding {
  return isNarrower
    ? finding("NARROWED", path, `${change} New readers can reject stored events.`)
    : finding("WIDENED", path, `${change} Deployed readers can reject new events.`);
}

/** Compares the ranges of two numbers, whether their ends are written as inclusive or exclusive. */
export function* compareRanges(was: Schema, is: Schema, path: Path): Generator<Finding> {
  for (const [name, exclusiveName, sign] of [
    ["minimum", "exclusiveMinimum", 1],
    ["maximum", "exclusiveMaximum", -1],
  ] as const) {
    // With the sign, a greater value allows less at either end.
    const endOf = (schema: Schema): { value: number; isExclusive: boolean; text: string } => {
      const read = (key: string): number => (key in schema ? sign * Number(schema[key]) : -Infinity);
      const [inclusive, exclusive] = [read(name), read(exclusiveName)];
      const integer = Math.max(Math.ceil(inclusive), Math.floor(exclusive) + 1);
      const isInteger = schema.type === "integer" && Number.isSafeInteger(integer);
      const value = isInteger ? integer : Math.max(inclusive, exclusive);
      const isExclusive = value === exclusive;
      const text = value === -Infinity ? "none" : `${sign * value}${isExclusive ? " (exclusive)" : ""}`;
      return { value, isExclusive, text };
    };
    const [a, b] = [endOf(was), endOf(is)];
    const isNarrower = a.value === b.value ? b.isExclusive : b.value > a.value;
    if (a.text !== b.text)
      yield describeLimit(path, `Its ${name} changes from ${a.text} to ${b.text}.`, isNarrower);
  }
}

/** Reports a value that is both narrowed and widened as one change of type, because no order of deploys suits both. */
export function mergeOpposites(findings: readonly Finding[], path: Path): readonly Finding[] {
  const limits = findings.filter((each) => each.path === path && /^(NARROWED|WIDENED)$/.test(each.code));
  if (limits.every(({ code }) => code === limits[0]!.code)) return findings;
  const message =
    "Its type, format or range changes. Readers with one schema can reject or misread events of the other.";
  return [finding("TYPE_CHANGED", path, message), ...findings.filter((each) => !limits.includes(each))];
}
