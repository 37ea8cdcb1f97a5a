import { type Schema } from "#core/openapi.ts";
import { VALUES } from "../protobuf-fields.ts";
import { type Finding, finding } from "./finding.ts";
import { type Path } from "./path.ts";

/** Compares the numbers and the order of the values that two Protobuf enums share. */
export function* compareProtobufEnums(was: Schema, is: Schema, path: Path): Generator<Finding> {
  const [before, after] = [numbersOf(was), numbersOf(is)];
  const shared = [...before.keys()].filter((name) => after.has(name));
  if (shared.some((name) => before.get(name) !== after.get(name)))
    yield finding("BINARY_CHANGED", path, "Its values change their numbers, so a number is misread.");
  const [[first], [nextFirst]] = [before.keys(), after.keys()];
  if (after.has(first!) && after.get(first!) !== after.get(nextFirst!))
    yield finding(
      "DEFAULT_CHANGED",
      path,
      `Its first value, which is the default, changes from ${first} to ${nextFirst}. Deployed and new readers get different values from an event without it.`,
    );
  for (const name of shared) {
    const next = writtenName(after, name);
    if (writtenName(before, name) !== name || next === name) continue;
    const message = `The value ${name} is now written as its alias ${next}. Filters and readers that compare its name miss new events.`;
    yield { ...finding("VALUE_RENAMED", path, message), values: [name] };
  }
}

/** The values in the order of their declaration, which only the list keeps. */
function numbersOf(schema: Schema): ReadonlyMap<string, unknown> {
  const numbers = new Map(Object.entries(schema[VALUES] ?? {}));
  return new Map(schema.enum?.map((name) => [String(name), numbers.get(String(name))]));
}

/** Of the names with the same number, the first is written. */
function writtenName(numbers: ReadonlyMap<string, unknown>, name: string): string {
  return [...numbers.keys()].find((other) => numbers.get(other) === numbers.get(name))!;
}
