import {
  create,
  createRegistry,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  type Message,
  type Registry,
  toJson,
} from "@bufbuild/protobuf";
import { parseWithExactInt64, withInt64AsNumbers } from "./int64.ts";
import { checkInit } from "./message-init.ts";
import { childPath, classOf } from "./path.ts";

// Each exported function throws an Error whose message begins with the path of the mistake.

const MAX_PATH_DEPTH = 16;
const registries = new WeakMap<DescMessage, Registry>();

/**
 * Writes what `create` takes as ProtoJSON that filters can match: with default values, and with safe 64-bit integers as
 * numbers. Adds a sentence to `losses` for each member that is not a field.
 */
export function writeProtoJson(schema: DescMessage, init: unknown, losses: string[]): string {
  checkInit(schema, init, "data", losses);
  const options = { alwaysEmitImplicit: true, registry: registryOf(schema) };
  const json = withErrorPath(init, (part) =>
    toJson(schema, create(schema, part as Record<string, unknown>), options),
  );
  return JSON.stringify(withInt64AsNumbers(schema, json, options.registry));
}

/** Reads ProtoJSON. It ignores unknown fields, and never rounds a 64-bit integer. */
export function readProtoJson(schema: DescMessage, text: string): Message {
  const options = { ignoreUnknownFields: true, registry: registryOf(schema) };
  const json = parseWithExactInt64(schema, text, options.registry);
  return withErrorPath(json, (part) => fromJson(schema, part as JsonValue, options));
}

/** Reads the binary format. */
export function readBinary(schema: DescMessage, bytes: Uint8Array): Message {
  return withErrorPath(bytes, () => fromBinary(schema, bytes));
}

/** The types that an `Any` can hold: those of the message's file, and of all that it imports. */
function registryOf(schema: DescMessage): Registry {
  if (!registries.has(schema)) {
    const files = new Set([schema.file]);
    for (const { dependencies } of files) for (const file of dependencies) files.add(file);
    registries.set(schema, createRegistry(...files));
  }
  return registries.get(schema)!;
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
    throw new Error(`${keys.reduce(childPath, "data")}: ${message}`, { cause });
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
