import { type DescField, type DescMessage, type Registry, ScalarType } from "@bufbuild/protobuf";
import { hasCustomJsonRepresentation, isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { decimalOf, toInteger } from "../../core/filter/decimal.ts";

type Container = Record<string, unknown>;

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;

/** Turns the 64-bit integers in a message's JSON into numbers, if they are safe integers. Changes `json` in place. */
export function withInt64AsNumbers(schema: DescMessage, json: unknown, registry: Registry): unknown {
  return mapInt64(schema, json, registry, (text) => {
    const number = Number(text);
    return Number.isSafeInteger(number) && String(number) === text ? number : text;
  });
}

/** Parses a message's JSON. ProtoJSON allows 9007199254740993, which `JSON.parse` rounds, and "1e3", which protobuf-es rejects. */
export function parseWithExactInt64(schema: DescMessage, text: string, registry: Registry): unknown {
  let withQuotedNumbers: unknown;
  return mapInt64(schema, JSON.parse(text), registry, (value, keys) => {
    if (typeof value === "number" && !Number.isSafeInteger(value)) {
      // A reviver could see a number's text, but not in Node.js 20.
      withQuotedNumbers ??= JSON.parse(
        text.replace(STRING_OR_NUMBER, (token, number) => (number ? `"${token}"` : token)),
      );
      value = keys.reduce((parent, key) => (parent as Container)[key], withQuotedNumbers);
    }
    const decimal = typeof value === "string" ? decimalOf(value) : undefined;
    return (decimal && toInteger(decimal)) ?? value;
  });
}

/** Replaces the value of each 64-bit integer field, in place. The JSON need not be valid for the message. */
function mapInt64(
  root: DescMessage,
  rootJson: unknown,
  registry: Registry,
  replace: (value: unknown, keys: readonly string[]) => unknown,
): unknown {
  const keys: string[] = [];
  function update(
    json: unknown,
    names: readonly string[] | undefined,
    map: (value: unknown) => unknown,
  ): unknown {
    if (typeof json !== "object" || json === null) return json;
    for (const name of names ?? Object.keys(json)) {
      if (!Object.hasOwn(json, name)) continue;
      keys.push(name);
      (json as Container)[name] = map((json as Container)[name]);
      keys.pop();
    }
    return json;
  }
  function mapValue({ message, scalar }: DescField, json: unknown): unknown {
    if (message !== undefined) return mapMessage(message, json);
    return scalar !== undefined && ScalarType[scalar].endsWith("64") ? replace(json, keys) : json;
  }
  function mapMessage(schema: DescMessage, json: unknown): unknown {
    if (schema.typeName === "google.protobuf.Any") {
      const packed = registry.getMessage(
        String((json as Container | null)?.["@type"])
          .split("/")
          .at(-1)!,
      );
      if (packed === undefined) return json;
      const mapPacked = (value: unknown): unknown => mapMessage(packed, value);
      return hasCustomJsonRepresentation(packed) ? update(json, ["value"], mapPacked) : mapPacked(json);
    }
    if (hasCustomJsonRepresentation(schema))
      return isWrapperDesc(schema) ? mapValue(schema.fields[0], json) : json;
    for (const field of schema.fields) {
      const { name, jsonName, fieldKind } = field;
      const mapOne = (value: unknown): unknown => mapValue(field, value);
      const mapAll = (values: unknown): unknown => update(values, undefined, mapOne);
      const names = name === jsonName ? [name] : [name, jsonName];
      update(json, names, fieldKind === "list" || fieldKind === "map" ? mapAll : mapOne);
    }
    return json;
  }
  return mapMessage(root, rootJson);
}
