import type { StandardSchema } from "../schema.ts";
import { type EffectNode, shapeOfEffect } from "./effect.ts";
import { type JsonSchema, shapeOfJsonSchema } from "./json-schema.ts";
import { ANY, cached, type Shape } from "./shape.ts";
import { shapeOfValibot, type ValibotSchema } from "./valibot.ts";
import { shapeOfZod, type ZodSchema } from "./zod.ts";

/** The members of `~standard` that https://standardschema.dev/json-schema describes. */
interface Converter {
  readonly vendor?: string;
  readonly jsonSchema?: { input(options: object): JsonSchema };
}

/** Makes zod, Valibot and ArkType leave out what JSON Schema cannot express, instead of throwing. */
const LENIENT = {
  unrepresentable: "any",
  errorMode: "ignore",
  fallback: ({ base }: { base: JsonSchema }) => base,
};

/**
 * What a schema declares about its input. A library's own structure comes first, because zod 3, zod/mini, Valibot and
 * Effect offer no JSON Schema by default, and because a JSON Schema hides coercion and preprocessing.
 */
export const shapeOf: (schema: StandardSchema) => Shape = cached((schema) => {
  const { vendor, jsonSchema } = schema["~standard"] as Converter;
  if (vendor === "zod" && ("_zod" in schema || "_def" in schema)) return shapeOfZod(schema as ZodSchema);
  if (vendor === "valibot" && "kind" in schema) return shapeOfValibot(schema as ValibotSchema);
  if (vendor === "effect" && "ast" in schema) return shapeOfEffect(schema.ast as EffectNode);
  if (jsonSchema === undefined) return ANY;
  return shapeOfJsonSchema(jsonSchema.input({ target: "draft-2020-12", libraryOptions: LENIENT }));
});
