import { isDeepStrictEqual } from "node:util";
import { type DescField, type DescMessage, getOption, type MessageShape } from "@bufbuild/protobuf";
import {
  isReflectList,
  isReflectMap,
  isReflectMessage,
  reflect,
  type ReflectMessage,
} from "@bufbuild/protobuf/reflect";
import { quote } from "#core/violations.ts";
import { field_behavior, FieldBehavior } from "#gen/weir/v1/options_pb.ts";
import { type RequestFields } from "./fields.ts";

const NOT_SETTINGS = ["name", "etag"];

/**
 * Reads an update mask (AIP-134), and adds a violation for each of its paths that names nothing in `writable`.
 *
 * @returns whether the update writes the field at a path. A mask selects the fields that it names and those inside
 * them, and "*" selects all. An empty mask selects the fields that are set in the request.
 */
export function readUpdateMask(
  mask: readonly string[],
  writable: readonly string[],
  fields: RequestFields,
): (path: string, isSet: boolean) => boolean {
  for (const given of mask.filter((each) => !writable.some((path) => covers(each, path)))) {
    const description = `${quote(given)} cannot be updated. Use: ${writable.join(", ")}, *.`;
    fields.check("update_mask", description);
  }
  return (path, isSet) => (mask.length === 0 ? isSet : mask.some((given) => covers(given, path)));
}

/** The paths of the single settings in a field: its own, or those of the fields inside it. Output is not a setting. */
export function pathsOf(field: DescField): string[] {
  if (getOption(field, field_behavior) === FieldBehavior.OUTPUT_ONLY) return [];
  if (field.fieldKind !== "message" || field.message.typeName.startsWith("google.protobuf."))
    return [field.name];
  return field.message.fields.flatMap(pathsOf).map((path) => `${field.name}.${path}`);
}

/**
 * Returns the paths of the settings that an update has cleared or reset to their default without naming them: the
 * request left them out, and the mask selected them with "*" or a parent. A client may not even know that they exist.
 */
export function findCleared<Schema extends DescMessage>(
  schema: Schema,
  mask: readonly string[],
  { before, request, after }: Readonly<Record<"before" | "request" | "after", MessageShape<Schema>>>,
): string[] {
  const valuesAt = (path: string): unknown[] =>
    [before, request, after].map((each) => valueAt(reflect(schema, each), path.split(".")));
  // Naming a message and leaving it out is the way to remove it, such as a webhook's OAuth settings.
  const isRemoval = (name: string): boolean =>
    name !== "*" &&
    valuesAt(name)
      .slice(1)
      .every((value) => value === undefined);
  return schema.fields.flatMap(pathsOf).filter((path) => {
    const selecting = mask.filter((name) => covers(name, path));
    if (NOT_SETTINGS.includes(path) || mask.includes(path) || selecting.every(isRemoval)) return false;
    const [old, given, now] = valuesAt(path);
    return old !== undefined && given === undefined && !isDeepStrictEqual(old, now);
  });
}

/** The value at a path, or undefined if it is not set. */
function valueAt(message: ReflectMessage, [name, ...rest]: readonly string[]): unknown {
  const field = message.fields.find((each) => each.name === name)!;
  if (!message.isSet(field)) return undefined;
  const value = message.get(field);
  if (rest.length > 0) return valueAt(value as ReflectMessage, rest);
  const plain = (each: unknown): unknown => (isReflectMessage(each) ? each.message : each);
  return isReflectList(value) || isReflectMap(value) ? [...value].map(plain) : plain(value);
}

function covers(given: string, path: string): boolean {
  return given === "*" || given === path || path.startsWith(`${given}.`);
}
