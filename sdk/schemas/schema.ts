import type { DescMessage, MessageInitShape, MessageShape, Registry } from "@bufbuild/protobuf";
import { checkLogger, type LoggerOptions } from "../logger.ts";

/** The part of https://standardschema.dev that the SDK uses. The schemas of zod, Valibot and ArkType have it. */
export interface StandardSchema<Input = unknown, Output = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => StandardResult | Promise<StandardResult>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

interface StandardResult {
  readonly value?: unknown;
  readonly issues?: readonly StandardIssue[] | undefined;
}

interface StandardIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The schema of an event type's data: a message schema of protobuf-es, or a synchronous Standard Schema. */
export type EventSchema = DescMessage | StandardSchema;

/** Maps event types to their schemas. Check a map with `satisfies`, because a type annotation would hide its types. */
export type EventSchemas = Readonly<Record<string, EventSchema>>;

/** How data is written and read. `Events` is inferred from `schemas`, without which `strict` and `registry` have no effect. */
export interface SchemaOptions<Events = unknown> extends LoggerOptions {
  /** Validates the data of these event types when it is sent, and parses it when it is read. Other types pass unchanged. */
  readonly schemas?: (Events & EventSchemas) | undefined;
  /**
   * By default, an event fails validation against its Protobuf schema if it has an unknown name of an enum value, or a
   * malformed number or time. If true, so does an event with an unknown number of an enum value, or a field that seems to
   * have been renamed. If false, the SDK reads all these events and logs a warning. An added field alone never fails.
   */
  readonly strict?: boolean | undefined;
  /**
   * Additional Protobuf extensions, and additional types that an `Any` can hold. The definitions in a message's own
   * file and its imports are always known.
   */
  readonly registry?: Registry | undefined;
}

/** The keys of {@link SchemaOptions}. */
export const SCHEMA_KEYS = ["schemas", "strict", "registry", "logger"] as const;

/** The data that is published with a schema. A type that is not a schema stands for itself. */
export type InputOf<T> = T extends DescMessage
  ? MessageInitShape<T>
  : T extends StandardSchema<infer Input>
    ? Input
    : T;

/** The data that is read with a schema. A type that is not a schema stands for itself. */
export type OutputOf<T> = T extends DescMessage
  ? MessageShape<T>
  : T extends StandardSchema<unknown, infer Output>
    ? Output
    : T;

/** Throws a TypeError for an invalid option. */
export function checkSchemaOptions(options: SchemaOptions): void {
  checkLogger(options);
  const { schemas, strict, registry } = options;
  if (schemas === undefined) return;
  checkSchemas(schemas);
  if (strict !== undefined && typeof strict !== "boolean")
    throw new TypeError("strict must be true or false");
  if (registry !== undefined && registry?.kind !== "registry")
    throw new TypeError("registry must be the result of createRegistry from @bufbuild/protobuf");
}

/** Throws a TypeError unless the value is a map of schemas, or undefined. */
export function checkSchemas(schemas: unknown): asserts schemas is EventSchemas | undefined {
  if (schemas === undefined) return;
  if (Object.prototype.toString.call(schemas) !== "[object Object]" || isSchema(schemas))
    throw new TypeError(
      'schemas must be an object that maps event types to schemas: { "order.placed": schema }',
    );
  for (const [type, schema] of Object.entries(schemas as object)) {
    if (isSchema(schema)) continue;
    throw new TypeError(
      `schemas["${type}"] must be a message schema of protobuf-es 2, such as OrderSchema, or a Standard Schema, such as z.object({})`,
    );
  }
}

function isSchema(value: unknown): boolean {
  const schema = value as Partial<DescMessage & StandardSchema> | undefined;
  return typeof schema?.["~standard"]?.validate === "function" || schema?.kind === "message";
}
