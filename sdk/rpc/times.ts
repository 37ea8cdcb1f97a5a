import { create, type DescMessage } from "@bufbuild/protobuf";
import { toTimestamp } from "../instant.ts";
import { classOf } from "../schemas/path.ts";

// protobuf-es reads only `seconds` and `nanos` from whatever it is given. To it, a Date is 1970 and { hours: 24 } is zero.

type Members = Record<string, unknown>;

const TIMESTAMP = "google.protobuf.Timestamp";
const EXPECTED = new Map([
  [
    TIMESTAMP,
    'a valid Date, a Temporal.Instant or ZonedDateTime, or a Timestamp, such as new Date("2026-01-31T12:00:00Z")',
  ],
  [
    "google.protobuf.Duration",
    "a Duration in whole seconds and nanos, such as { seconds: 3600n } for an hour",
  ],
]);

/** Whether a message is a Timestamp or a Duration. */
export function isTime({ typeName }: DescMessage): boolean {
  return EXPECTED.has(typeName);
}

/**
 * Returns a Timestamp for a Date, a Temporal.Instant or a ZonedDateTime. Throws a TypeError for anything else that is not of
 * the form `{ seconds, nanos }`.
 */
export function normalizeTime(schema: DescMessage, value: unknown, path: string): unknown {
  const { typeName } = schema;
  if (classOf(value) === "Object" && isSecondsAndNanos(value as Members, typeName))
    return create(schema, value as Members);
  const timestamp = typeName === TIMESTAMP ? toTimestamp(value) : undefined;
  if (timestamp !== undefined) return timestamp;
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
