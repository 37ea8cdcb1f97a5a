import { createRegistry, type DescFile, type JsonValue, type Message, toJson } from "@bufbuild/protobuf";

/** Converts a message to the API's JSON, with default values included. Throws a TypeError unless one of the files defines it. */
export function messageToJson(message: Message, files: readonly DescFile[], expected: string): JsonValue {
  const schema = createRegistry(...files).getMessage(message.$typeName);
  if (schema === undefined) throw new TypeError(`${message.$typeName} is not ${expected}`);
  return toJson(schema, message, { alwaysEmitImplicit: true });
}
