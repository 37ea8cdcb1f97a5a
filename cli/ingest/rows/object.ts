import { isUtf8 } from "node:buffer";

import { create } from "@bufbuild/protobuf";

import { comparedContentOf } from "../../../lib/frontend/cloudevents/content.ts";
import { CloudEventSchema } from "../../../sdk/gen/io/cloudevents/v1/cloudevents_pb.ts";
import { type ParsedEvent } from "../../../sdk/index.ts";
import { UsageError } from "../../command/usage-error.ts";
import { isObject, parseExact } from "../../files/exact-json.ts";
import { diagnoseJson } from "../json-record.ts";
import { ENCODING_ADVICE, invalid, invalidField, type RecordContent } from "../record.ts";
import { toEvent } from "./event.ts";
import { type NextId } from "./ids.ts";
import { type RowOptions } from "../reading-options.ts";

const MAX_SHOWN_FIELDS = 20;

/** Reads a JSON object as a payload. Its `parse` throws a UsageError if the options are meant for a table. */
export function interpretObject(raw: Buffer, options: RowOptions, nextId: NextId): RecordContent {
  // `trim` also removes a byte order mark.
  const json = raw.toString().trim();
  const id = options.idFrom === undefined ? nextId(options.type, canonicalObject(json)) : undefined;
  return {
    row: { id, options },
    parse: () =>
      isUtf8(raw) ? parseObject(json, id, options) : invalid(`The record is not UTF-8. ${ENCODING_ADVICE}`),
  };
}

/** Objects are equal if Weir finds them equal as payloads, whatever their white space and the order of their members. */
function canonicalObject(json: string): string | Uint8Array {
  const event = create(CloudEventSchema, { data: { case: "binaryData", value: Buffer.from(json) } });
  return comparedContentOf(event).payload ?? json;
}

function parseObject(json: string, defaultId: string | undefined, options: RowOptions): ParsedEvent {
  let object: unknown;
  try {
    object = JSON.parse(json);
  } catch (error) {
    return invalid(diagnoseJson(json) ?? `The record is not valid JSON: ${(error as Error).message}.`);
  }
  if (!isObject(object)) return invalid("The record is not a JSON object.");
  if (options.numbers !== undefined)
    throw new UsageError("--numbers is only for tables. A JSON object is sent as it is.");

  const { timeFrom, idFrom, subjectFrom, severityFrom } = options;
  const texts = new Map<string, string>();
  for (const field of [timeFrom, idFrom, subjectFrom, severityFrom]) {
    if (field === undefined) continue;
    let value = valueAt(object, field);
    if (value === undefined && (field === timeFrom || field === idFrom)) {
      const names = Object.keys(object).slice(0, MAX_SHOWN_FIELDS).join(", ");
      return invalidField(field, `The object has no such field. It has: ${names}.`);
    }
    // Parsing exactly is several times slower, so it is kept for numbers that a double may have rounded.
    if (typeof value === "number" && !Number.isSafeInteger(value)) value = valueAt(parseExact(json), field);
    if (value === undefined || value === null || value === "") continue;
    if (isObject(value) || Array.isArray(value))
      return invalidField(
        field,
        `The field is not text or a number. Name a field inside it, as in ${field}.NAME.`,
      );
    texts.set(field, typeof value === "string" ? value : JSON.stringify(value));
  }
  return toEvent({ json, textOf: (field) => texts.get(field) }, defaultId, options);
}

/** Finds "a.b" in {"a": {"b": 1}}, and also in {"a.b": 1}, as many loggers write it. */
function valueAt(parent: unknown, path: string): unknown {
  if (typeof parent !== "object" || parent === null) return undefined;
  const members = parent as Readonly<Record<string, unknown>>;
  if (Object.hasOwn(members, path)) return members[path];
  for (const { index } of path.matchAll(/\./g)) {
    const name = path.slice(0, index);
    const value = Object.hasOwn(members, name) ? valueAt(members[name], path.slice(index + 1)) : undefined;
    if (value !== undefined) return value;
  }
  return undefined;
}
