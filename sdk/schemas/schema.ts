import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";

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

/** The option from which `Events` is inferred. */
export interface SchemaOptions<Events = unknown> {
  /** Validates the data of these event types when it is sent, and parses it when it is read. Other types pass unchanged. */
  readonly schemas?: (Events & EventSchemas) | undefined;
}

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
