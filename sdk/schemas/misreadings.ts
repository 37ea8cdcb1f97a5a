import { type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { FeatureSet_FieldPresence } from "@bufbuild/protobuf/wkt";
import { parseTimestamp } from "../../lib/core/encoding/timestamp.ts";
import { warnOnce } from "../logger.ts";
import { summarize } from "./json.ts";
import { childPath } from "./path.ts";
import type { SchemaOptions } from "./schema.ts";
import { type Container, isExtensionName, pathOf, type Step, type ValueType } from "./walk.ts";

const MAX_NAME_LENGTH = 100;
const NUMBER = /^(-?\d+(\.\d+)?([eE][+-]?\d+)?|NaN|-?Infinity)$/;

/** A part of an event that Protobuf reads without an error, but probably not as its producer meant it. */
export interface Misreading {
  readonly steps: readonly Step[];
  readonly problem: string;
  /** The event has only more than the reader knows, so it fits even with `strict`. */
  readonly isAddition?: boolean;
  /** A value is certain to be dropped or changed, so the event fits only if `strict` is false. */
  readonly isLoss?: boolean;
}

/** Adds to `found` if an enum lacks this value, or if it is a malformed number or time, such as " " or 30 February. */
export function checkValue(
  type: ValueType,
  json: unknown,
  steps: readonly Step[],
  found: Misreading[],
): void {
  const isText = typeof json === "string";
  const name = (type.enum ?? type.message)?.typeName ?? ScalarType[type.scalar!].toLowerCase();
  let isValid: unknown = true;
  if (type.enum !== undefined)
    isValid =
      json === null ||
      type.enum.values.some((each) => [each.name, each.jsonName, each.number].includes(json as string));
  else if (!isText) return;
  else if (name === "google.protobuf.Timestamp") isValid = parseTimestamp(json);
  else if (name === "google.protobuf.Duration") isValid = /^[-\d.]+s$/.test(json);
  else if (!type.message && /\d|float|double/.test(name)) isValid = NUMBER.test(json);
  if (isValid) return;
  // An enum keeps an unknown number.
  found.push({
    steps: [...steps],
    problem: `${name} has no value ${isText ? quote(json) : Number(json)}`,
    isLoss: isText,
  });
}

/** Adds to `found` if an object's unknown members include an extension, or may be the new or old name of a field. */
export function checkUnknownMembers(
  schema: DescMessage,
  json: Container,
  names: readonly string[],
  steps: readonly Step[],
  found: Misreading[],
): void {
  for (const name of names.filter(isExtensionName)) {
    const problem = "the extension is left out, because it is not in the option registry";
    found.push({ steps: [...steps, name.slice(0, MAX_NAME_LENGTH)], problem, isAddition: true });
  }
  const members = names.filter((name) => !isExtensionName(name));
  if (members.length === 0) return;
  let problem: string | undefined;
  for (const { name, jsonName, presence } of schema.fields) {
    if (
      presence === FeatureSet_FieldPresence.EXPLICIT ||
      Object.hasOwn(json, jsonName) ||
      Object.hasOwn(json, name)
    )
      continue;
    problem ??= `missing, and may have been renamed, because ${schema.typeName} has no field ${summarize(members.map(quote), " or ")}`;
    found.push({ steps: [...steps, jsonName], problem });
  }
}

/** Throws an Error with the paths of what `strict` does not allow. Otherwise warns once for each type and path. */
export function reportMisreadings(type: string, found: readonly Misreading[], options: SchemaOptions): void {
  const mistakes = found.filter(({ isAddition, isLoss }) => !isAddition && (options.strict ?? isLoss));
  if (mistakes.length > 0)
    throw new Error(
      summarize(
        mistakes.map(({ steps, problem }) => `${pathOf(steps)}: ${problem}`),
        "; ",
      ),
    );
  for (const { steps, problem, isAddition } of found) {
    // All the items of a list or map share one warning.
    const path = steps.reduce<string>(
      (parent, step) => (typeof step === "string" ? childPath(parent, step) : `${parent}[*]`),
      "data",
    );
    const place = `an event of type "${type}" may be misread. ${path}`;
    const advice = isAddition
      ? ""
      : " Update the schema, and set strict: true to keep such events from handlers.";
    warnOnce(options, `${place}: ${problem}.${advice}`, place);
  }
}

function quote(name: string): string {
  return JSON.stringify(name.slice(0, MAX_NAME_LENGTH));
}
