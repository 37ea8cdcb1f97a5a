import { type Schema } from "#core/openapi.ts";

// A pattern of JSON Schema has no flags, and without them /^[a-z]+$/i would reject valid data. So such an expression is
// kept under keywords that validators ignore, where a change to it can still be seen.

const SOURCE = "x-pattern";
/** The keyword that holds the flags of a pattern that is not checked. */
export const FLAGS = "x-pattern-flags";

/** Returns a copy of a schema that does not check the patterns of these expressions. */
export function disablePatterns(schema: unknown, expressions: readonly RegExp[]): unknown {
  return JSON.parse(JSON.stringify(schema), (_, value: Schema | null) => {
    const expression = expressions.find(({ source }) => source === value?.["pattern"]);
    if (expression === undefined) return value;
    const { pattern, ...rest } = value!;
    return { ...rest, [SOURCE]: pattern, [FLAGS]: expression.flags };
  });
}

/** Gives one subschema its disabled pattern back. Any other value is returned as it is. */
export function restorePattern(value: unknown): unknown {
  const pattern = (value as Schema | null)?.[SOURCE];
  return typeof pattern === "string" && FLAGS in (value as Schema)
    ? { ...(value as Schema), pattern }
    : value;
}
