import { isJsonValue } from "#core/encoding/json.ts";
import { type EventType } from "#gen/weir/v1/event_type_pb.ts";
import { type TypeDescription } from "#postgres/event-types/descriptions.ts";
import { throwIfInvalid } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readUpdateMask } from "../rpc/fields/update-mask.ts";
import { MAX_SCHEMA_BYTES, type SchemaRunner } from "./schema-runner.ts";

const WRITABLE = ["description", "schema", "example", "public", "deprecated"] as const;
const MAX_BYTES = { description: 16 * 1024, schema: MAX_SCHEMA_BYTES, example: 256 * 1024 };

/**
 * Returns the fields of `changes` that the mask selects.
 *
 * @throws ConnectError listing every violation that can be found without running the schema.
 */
export function readChanges(changes: EventType, mask: readonly string[]): Partial<TypeDescription> {
  const fields = createRequestFields();
  const selects = readUpdateMask(mask, WRITABLE, fields);
  const selected = WRITABLE.filter((field) => selects(field, Boolean(changes[field])));
  // An example that was read from a file usually ends in a newline.
  const values = { ...changes, example: changes.example.trim() };
  for (const field of selected.filter((each) => each !== "public" && each !== "deprecated")) {
    const text = values[field];
    const reason = field === "schema" ? "INVALID_SCHEMA" : "INVALID_REQUEST";
    const add = (problem: string): void => fields.add(`event_type.${field}`, reason, problem);
    if (Buffer.byteLength(text) > MAX_BYTES[field])
      add(`The ${field} can have at most ${MAX_BYTES[field]} bytes.`);
    else if (text.includes("\0")) add(`The ${field} cannot contain NUL.`);
    else if (field === "example" && text !== "" && !isJsonValue(text)) add("The example is not valid JSON.");
  }
  fields.throwIfInvalid();
  return Object.fromEntries(selected.map((field) => [field, values[field]]));
}

/** Throws a ConnectError unless the schema can be used and the example matches it. Either may be empty. */
export async function checkSchemaAndExample(
  runner: SchemaRunner,
  { schema, example }: TypeDescription,
  signal: AbortSignal,
): Promise<void> {
  if (schema === "") return;
  const result = await runner.check(schema, example === "" ? [] : [example], signal);
  throwIfInvalid(
    result.ok
      ? result.value.flat().map(({ field, description }) => ({
          field: "event_type.example",
          reason: "SCHEMA_MISMATCH",
          description: `Does not match the schema at ${field}: ${description}`,
        }))
      : result.violations.map((violation) => ({ ...violation, field: "event_type.schema" })),
  );
}
