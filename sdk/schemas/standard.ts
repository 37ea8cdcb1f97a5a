import {
  findLargeNumbers,
  isExact,
  isPlainInteger,
  keepsDigits,
  needsBigInt,
  parseWithQuotedNumbers,
  rejectRounded,
  roundedValuesOf,
} from "./integers.ts";
import { summarize } from "./json.ts";
import { childPath } from "./path.ts";
import type { StandardSchema } from "./schema.ts";

/**
 * Returns a Standard Schema's output for `json`, which was parsed from `text`. The schema gets an integer that parsing has
 * rounded as a string instead. Throws an Error with the path of a mistake, or of a rounded integer in the output.
 */
export function readStandard(schema: StandardSchema, json: unknown, text = ""): unknown {
  const large = findLargeNumbers(text);
  if (large.length === 0) return validate(schema, json);

  function readQuoting(isSelected: (token: string) => boolean): unknown {
    const quoted = new Set(large.filter(isSelected));
    const output = validate(
      schema,
      parseWithQuotedNumbers(text, (token) => quoted.has(token)),
    );
    // The schema itself can round, by making a number of a string, or a bigint of a number.
    const rounded = roundedValuesOf(large);
    for (const token of large)
      if (!quoted.has(token) && Number.isFinite(Number(token)) && !isExact(token))
        rounded.add(BigInt(Number(token)));
    rejectRounded(output, "data", rounded);
    return output;
  }
  try {
    return readQuoting((token) => isPlainInteger(token) && !(isExact(token) && keepsDigits(token)));
  } catch {
    // A large double is written like an integer, and a schema that expects a number must still get it.
  }
  try {
    return readQuoting(needsBigInt);
  } catch (cause) {
    if (!large.some(needsBigInt)) throw cause;
    const note = "an integer that a number would round is given to the schema as a string";
    throw new Error(`${(cause as Error).message} (${note})`, { cause });
  }
}

function validate(schema: StandardSchema, json: unknown): unknown {
  const result = schema["~standard"].validate(json);
  if ("then" in result) {
    result.catch(() => {});
    // zod also returns a promise if a synchronous transform throws.
    throw new Error(
      "The schema is asynchronous, or one of its functions threw. It must return its result at once.",
    );
  }
  if (!result.issues) return result.value;
  const issues = Array.from(result.issues, ({ path = [], message }) => {
    const keys = Array.from(path, (each) => (typeof each === "object" ? each.key : each));
    return `${keys.reduce(childPath, "data")}: ${message}`;
  });
  throw new Error(summarize(issues, "; "));
}
