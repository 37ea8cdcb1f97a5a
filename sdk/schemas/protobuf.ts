import {
  create,
  createRegistry,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  type Message,
  type Registry,
  ScalarType,
  toJson,
} from "@bufbuild/protobuf";
import {
  digitsOf,
  findLargeNumbers,
  integerToJson,
  parseWithQuotedNumbers,
  rejectRounded,
  roundedValuesOf,
} from "./integers.ts";
import { checkInit } from "./message-init.ts";
import { checkUnknownMembers, checkValue, type Misreading } from "./misreadings.ts";
import { childPath, classOf } from "./path.ts";
import { type Container, keyOf, pathOf, walkProtoJson } from "./walk.ts";

// Each exported function throws an Error whose message begins with the path of the mistake.

const MAX_PATH_DEPTH = 16;
const NO_TYPES = createRegistry();
const registries = new WeakMap<Registry, WeakMap<DescMessage, Registry>>();

/**
 * Writes what `create` takes as ProtoJSON that filters can match: with default values, and with safe 64-bit integers as
 * numbers. Adds a sentence to `losses` for each member that is not a field.
 */
export function writeProtoJson(
  schema: DescMessage,
  init: unknown,
  losses: string[],
  extraTypes?: Registry,
): string {
  const registry = registryOf(schema, extraTypes);
  checkInit(schema, init, "data", { losses, registry });
  const json = withErrorPath(init, (part) =>
    toJson(schema, create(schema, part as Record<string, unknown>), { alwaysEmitImplicit: true, registry }),
  );
  return JSON.stringify(
    walkProtoJson(schema, json, registry, {
      value: ({ scalar }, value) => (isInt64(scalar) ? integerToJson(String(value)) : value),
    }),
  );
}

/** Reads ProtoJSON, and never rounds an integer. It skips what the schema lacks, and adds to `found` where that may matter. */
export function readProtoJson(
  schema: DescMessage,
  text: string,
  found: Misreading[],
  extraTypes?: Registry,
): Message {
  const registry = registryOf(schema, extraTypes);
  let withQuotedNumbers: unknown;
  let rounded: ReadonlySet<unknown> | undefined;
  const json = walkProtoJson(schema, JSON.parse(text), registry, {
    unknown: (...args) => checkUnknownMembers(...args, found),
    key: (...args) => checkValue(...args, found),
    value(type, value, steps) {
      checkValue(type, value, steps, found);
      if (isInt64(type.scalar)) {
        // ProtoJSON allows 9007199254740993, which `JSON.parse` rounds, and "1e3", which protobuf-es rejects.
        if (typeof value === "number" && !Number.isSafeInteger(value)) {
          withQuotedNumbers ??= parseWithQuotedNumbers(text, () => true);
          value = steps.reduce((parent, step) => (parent as Container)[keyOf(step)], withQuotedNumbers);
        }
        return typeof value === "string" ? (digitsOf(value) ?? value) : value;
      }
      const isFloat = type.scalar === ScalarType.DOUBLE || type.scalar === ScalarType.FLOAT;
      // The numbers in a Struct or Value are doubles too.
      if (isFloat || (type.message !== undefined && typeof value !== "string")) {
        rounded ??= roundedValuesOf(findLargeNumbers(text));
        if (rounded.size > 0) rejectRounded(isFloat ? Number(value) : value, pathOf(steps), rounded);
      }
      return value;
    },
  });
  return withErrorPath(json, (part) =>
    fromJson(schema, part as JsonValue, { ignoreUnknownFields: true, registry }),
  );
}

/** The paths of the members of ProtoJSON that the schema lacks. */
export function unknownMembersOf(schema: DescMessage, text: string, extraTypes?: Registry): string[] {
  const paths: string[] = [];
  walkProtoJson(schema, JSON.parse(text), registryOf(schema, extraTypes), {
    value: (_type, value) => value,
    unknown(_schema, _json, names, steps) {
      for (const name of names) paths.push(pathOf([...steps, name]));
    },
  });
  return paths;
}

/** Reads the binary format. */
export function readBinary(schema: DescMessage, bytes: Uint8Array): Message {
  return withErrorPath(bytes, () => fromBinary(schema, bytes));
}

function isInt64(scalar: ScalarType | undefined): boolean {
  return scalar !== undefined && ScalarType[scalar].endsWith("64");
}

/** The known extensions and types of an `Any`: those of the message's file, of all that it imports, and the extra ones. */
function registryOf(schema: DescMessage, extraTypes: Registry = NO_TYPES): Registry {
  if (!registries.has(extraTypes)) registries.set(extraTypes, new WeakMap());
  const bySchema = registries.get(extraTypes)!;
  if (!bySchema.has(schema)) {
    const files = new Set([schema.file]);
    for (const { dependencies } of files) for (const file of dependencies) files.add(file);
    bySchema.set(schema, createRegistry(...files, extraTypes));
  }
  return bySchema.get(schema)!;
}

/** The errors of protobuf-es have no path. So this looks for the smallest part of the value that fails in the same way. */
function withErrorPath<T>(value: unknown, convert: (value: unknown) => T): T {
  try {
    return convert(value);
  } catch (cause) {
    // The numbers in a message include positions and lengths of lists, which differ in a part.
    const kindOf = (error: unknown): string => String(error).replace(/\d+/g, "");
    const keys = narrow(value, MAX_PATH_DEPTH, (part) => {
      try {
        convert(part);
        return false;
      } catch (error) {
        return kindOf(error) === kindOf(cause);
      }
    });
    const message = (cause as Error).message.replace(
      /^cannot \w+ field \S+ \w+ JSON: (?:list item #\d+: )?/,
      "",
    );
    const advice = message.endsWith("not in the type registry") ? ". Add it to the option registry." : "";
    throw new Error(`${keys.reduce(childPath, "data")}: ${message}${advice}`, { cause });
  }
}

function narrow(value: unknown, depth: number, fails: (part: unknown) => boolean): PropertyKey[] {
  const isList = Array.isArray(value);
  if (depth === 0 || (!isList && classOf(value) !== "Object") || fails(isList ? [] : {})) return [];
  const entries = Object.entries(value as object).filter(([key]) => key !== "$typeName");
  // These say what the rest of a oneof or an Any means.
  const tags = Object.fromEntries(entries.filter(([key]) => key === "case" || key === "@type"));
  for (const [key, member] of entries) {
    const failsAlone = (part: unknown): boolean => fails(isList ? [part] : { ...tags, [key]: part });
    if (failsAlone(member)) return [isList ? Number(key) : key, ...narrow(member, depth - 1, failsAlone)];
  }
  return [];
}
