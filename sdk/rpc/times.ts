import { create, type DescField, type DescMessage } from "@bufbuild/protobuf";
import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { classOf } from "../schemas/path.ts";

// protobuf-es reads only `seconds` and `nanos` from whatever it is given. To it, a Date is 1970 and { hours: 24 } is zero.

type Members = Record<string, unknown>;

const TIMESTAMP = "google.protobuf.Timestamp";
const EXPECTED = new Map([
  [TIMESTAMP, 'a valid Date or a Timestamp, such as new Date("2026-01-31T12:00:00Z")'],
  [
    "google.protobuf.Duration",
    "a Duration in whole seconds and nanos, such as { seconds: 3600n } for an hour",
  ],
]);

/**
 * Returns the message with a Timestamp for each Date, at any depth, and leaves the original unchanged. Throws a TypeError
 * that names the field if any other time or duration is not of the form `{ seconds, nanos }`.
 */
export function normalizeTimes<T>(schema: DescMessage, message: T, path = "request"): T {
  if (EXPECTED.has(schema.typeName)) return normalizeTime(schema, message, path) as T;
  let result = message;
  for (const field of schema.fields) {
    if (field.message === undefined || field.message.typeName === "google.protobuf.Struct") continue;
    const key = (field.oneof ?? field).localName;
    const value = (message as Members | undefined)?.[key];
    if (value === undefined || value === null) continue;
    const normalized = normalizeField(field, value as Members, `${path}.${key}`);
    if (normalized !== value) result = replace(schema, result, key, normalized);
  }
  return result;
}

/** Copies by the schema, because a spread would lose the getters of a class. */
function replace<T>(schema: DescMessage, message: T, key: string, value: unknown): T {
  const members = schema.members.map(({ localName }) => [localName, (message as Members)[localName]]);
  return { ...message, ...Object.fromEntries(members), [key]: value } as T;
}

function normalizeField(field: DescField, value: Members, path: string): unknown {
  const schema = field.message!;
  if (field.oneof) {
    if (value["case"] !== field.localName) return value;
    const selected = normalizeTimes(schema, value["value"], `${path}.value`);
    return selected === value["value"] ? value : { case: field.localName, value: selected };
  }
  if (field.fieldKind === "message") return normalizeTimes(schema, value, path);
  if (field.fieldKind === "list" && !Array.isArray(value)) throw new TypeError(`${path} must be an array`);
  let copy: Members | undefined;
  for (const key of Object.keys(value)) {
    const item = normalizeTimes(schema, value[key], `${path}[${key}]`);
    if (item === value[key]) continue;
    copy ??= Object.assign(Array.isArray(value) ? [] : {}, value);
    copy[key] = item;
  }
  return copy ?? value;
}

function normalizeTime(schema: DescMessage, value: unknown, path: string): unknown {
  const { typeName } = schema;
  const kind = classOf(value);
  if (kind === "Object" && isSecondsAndNanos(value as Members, typeName))
    return create(schema, value as Members);
  if (kind === "Date" && typeName === TIMESTAMP && !Number.isNaN(Number(value)))
    return timestampFromDate(value as Date);
  throw new TypeError(`${path} must be ${EXPECTED.get(typeName)}`);
}

function isSecondsAndNanos(value: Members, typeName: string): boolean {
  const keys = Object.keys(value);
  // {} is zero, but an instance of a class may keep its value in private fields.
  if (keys.length === 0) return (value.constructor?.name ?? "Object") === "Object";
  return keys.every((key) => {
    const part = value[key];
    if (key === "$typeName") return part === typeName;
    if (key !== "seconds" && key !== "nanos") return key === "$unknown";
    return typeof part === "string"
      ? /^-?\d+$/.test(part)
      : typeof part === "bigint" || Number.isInteger(part ?? 0);
  });
}
