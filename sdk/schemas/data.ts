import { base64Decode } from "@bufbuild/protobuf/wire";
import { essenceOf, isJsonMediaType } from "../../lib/core/cloudevents/media-type.ts";
import type { PlainPayload } from "../cloudevents/plain-payload.ts";
import { warnOnce } from "../logger.ts";
import { rejectLosses, stringifyData, summarize } from "./json.ts";
import { type Misreading, reportMisreadings } from "./misreadings.ts";
import { readBinary, readProtoJson, unknownMembersOf, writeProtoJson } from "./protobuf.ts";
import type { EventSchema, SchemaOptions, StandardSchema } from "./schema.ts";
import { readStandard } from "./standard.ts";
import { withoutUnknownFields } from "./unknown-fields.ts";

interface Content extends PlainPayload<unknown> {
  readonly type: string;
  readonly datacontenttype?: string | undefined;
}

/** Data that is about to be sent does not fit its schema. */
export class SchemaMismatch extends TypeError {}

/**
 * If the event's type has a schema, returns the event with its data as JSON text that the schema can read back, and
 * that has only the schema's fields. Throws a TypeError with the path of a mistake.
 */
export function encodeData<Event extends Content>(event: Event, options: SchemaOptions = {}): Event {
  const { type, data, datacontenttype = "application/json" } = event;
  const schema = schemaOf(type, options);
  if (schema === undefined) return event;
  if (!isJsonMediaType(datacontenttype))
    throw new TypeError(`"${type}" has a schema, so its data is sent as JSON. Leave out datacontenttype.`);
  const omissions: string[] = [];
  let dataJson: string | undefined;
  try {
    if (data === undefined) read(schema, { type }, options);
    else if ("~standard" in schema) dataJson = writeStandard(schema, data, omissions);
    else {
      dataJson = writeProtoJson(schema, data, omissions, options.registry);
      read(schema, { type, dataJson }, options);
    }
  } catch (cause) {
    throw new SchemaMismatch(
      `The data of "${type}", as JSON, does not fit its schema. ${(cause as Error).message}`,
      { cause },
    );
  }
  for (const omission of omissions) {
    const warning = `in events of type "${type}", ${omission}`;
    // All the items of a list share one warning.
    warnOnce(options, warning, withAnyIndex(warning));
  }
  return dataJson === undefined ? event : { ...event, data: dataJson, datacontenttype };
}

function writeStandard(schema: StandardSchema, data: unknown, omissions: string[]): string {
  const losses: string[] = [];
  const { text, paths } = withoutUnknownFields(schema, stringifyData(data, losses, { allowBigInt: true }));
  // A value that is left out does no harm.
  const isLeftOut = (loss: string): boolean =>
    paths.some((path) => [" ", ".", "["].some((next) => withAnyIndex(loss).startsWith(path + next)));
  rejectLosses(losses.filter((loss) => !isLeftOut(loss)));
  for (const path of paths) omissions.push(`${path} is left out, because the schema has no such field.`);
  return text;
}

function withAnyIndex(text: string): string {
  return text.replaceAll(/\[\d+\]/g, "[*]");
}

/** Names the keys that the schema lacks or ignores, in JSON that is already encoded and otherwise fits. Never throws. */
export function unknownFieldsError({ type, dataJson }: Content, options: SchemaOptions): string | undefined {
  const schema = schemaOf(type, options);
  if (schema === undefined || dataJson === undefined) return undefined;
  let paths: readonly string[];
  try {
    paths =
      "~standard" in schema
        ? withoutUnknownFields(schema, dataJson).paths
        : unknownMembersOf(schema, dataJson, options.registry);
  } catch (error) {
    return `The data of "${type}" does not fit its schema. ${(error as Error).message}`;
  }
  if (paths.length === 0) return undefined;
  return `The data of "${type}" has keys that its schema lacks: ${summarize(paths, ", ")}. To leave them out, pass schemas to cloudEvent.`;
}

/**
 * If the event's type has a schema, returns the event with the parsed `data`, or else with `dataError`. Never throws.
 *
 * @param typeUrl the type of the message, if the payload is a CloudEvent's `proto_data`.
 */
export function parseData<Event extends Content>(
  event: Event,
  options: SchemaOptions = {},
  typeUrl?: string,
): Event {
  const schema = schemaOf(event.type, options);
  if (schema === undefined) return event;
  try {
    const { dataText: _text, dataBase64: _bytes, ...rest } = event;
    return { ...rest, data: read(schema, event, options, typeUrl) } as Event;
  } catch (error) {
    const { data: _data, ...rest } = event;
    return {
      ...rest,
      dataError: `The data of "${event.type}" does not fit its schema. ${(error as Error).message}`,
    } as Event;
  }
}

/** Returns the event, or throws its `dataError` as a TypeError. */
export function requireFit<Event extends Content>(event: Event): Event {
  if (event.dataError !== undefined) throw new TypeError(event.dataError);
  return event;
}

function schemaOf(type: string, { schemas }: SchemaOptions): EventSchema | undefined {
  return schemas !== undefined && Object.hasOwn(schemas, type) ? schemas[type] : undefined;
}

function read(schema: EventSchema, content: Content, options: SchemaOptions, typeUrl?: string): unknown {
  const { data, dataJson, dataText, dataBase64 } = content;
  const isNotJson = (dataText ?? dataBase64) !== undefined;
  if ("~standard" in schema) {
    if (isNotJson) throw new Error("data: expected JSON");
    return readStandard(schema, data, dataJson);
  }
  if (typeUrl !== undefined && typeUrl.split("/").at(-1) !== schema.typeName)
    throw new Error(`data: expected ${schema.typeName}, got ${typeUrl}`);
  if (dataJson !== undefined) {
    const found: Misreading[] = [];
    const message = readProtoJson(schema, dataJson, found, options.registry);
    reportMisreadings(content.type, found, options);
    return message;
  }
  if (typeUrl === undefined && !isBinary(content))
    throw new Error(isNotJson ? "data: expected JSON or application/protobuf" : "data: missing");
  // A binary payload arrives as text if it happens to be valid UTF-8.
  return readBinary(
    schema,
    dataBase64 === undefined ? new TextEncoder().encode(dataText) : base64Decode(dataBase64),
  );
}

function isBinary({ datacontenttype, dataText = "", dataBase64 }: Content): boolean {
  if (datacontenttype !== undefined)
    return /\b(?:proto|protobuf|octet-stream)$/.test(essenceOf(datacontenttype));
  // Plain words can be a valid message too, all of whose fields are unknown.
  return dataBase64 !== undefined || /\p{Cc}/u.test(dataText);
}
