import { Ajv, type ErrorObject, MissingRefError, type Options, type Schema } from "ajv";
import { Ajv2020 } from "ajv/dist/2020.js";
import formats from "ajv-formats";
import { RE2JS } from "re2js";
import { printedField } from "#core/filter/print.ts";
import { quote } from "#core/violations.ts";
import { KEYWORDS } from "./keywords.ts";
import { OMITTED } from "./omitted-rules.ts";
import { acceptAllProtoJson, FIELDS, PROTOBUF_KEYWORDS } from "./protobuf-fields.ts";
import { typeOf } from "./type-of.ts";
import { acceptValidatorInput, MIN_LENGTH, VALIDATOR_FORMATS } from "./validator-input.ts";

/** One way in which a payload differs from a schema. It names members, but has no value from the payload. */
export interface Mismatch {
  /** The path as a filter has it, such as `data.items[0].price`. */
  readonly field: string;
  readonly description: string;
}

/** Returns the first mismatches of a parsed payload. Its running time has no limit, so call it only in a worker thread. */
export type Validate = (data: unknown) => readonly Mismatch[];

/** The schema cannot be used. The message says why, and what to do. */
export class InvalidSchemaError extends Error {
  override readonly name = "InvalidSchemaError";
}

const MAX_MISMATCHES = 10;
const MAX_TEXT_LENGTH = 300;

/** A named backreference. If no group has a name, RE2 takes it for plain text. */
const MISREAD_BY_RE2 = /\\k</;
/** How RE2's errors begin for a pattern that exceeds its limits. They have no code. */
const BEYOND_RE2_LIMITS = /^(error parsing regexp: )?expression (nests too deeply|too large)/;

// JSON Schema says to ignore unknown keywords and formats, which Ajv's strict mode does not.
const OPTIONS: Options = { strict: false, logger: false, ownProperties: true };

/** By `$schema`. Compiling a meta-schema is slow, so each draft keeps one instance for checking schemas. */
const DRAFTS = [
  { id: /^https?:\/\/json-schema\.org\/draft\/2020-12\/schema#?$/, Compiler: Ajv2020 },
  { id: /^https?:\/\/json-schema\.org\/draft-07\/schema#?$/, Compiler: Ajv },
].map((draft) => ({ ...draft, meta: new draft.Compiler(OPTIONS) }));

/**
 * Compiles the text of a JSON Schema. Nothing is fetched.
 *
 * @throws InvalidSchemaError
 */
export function compileSchema(text: string): Validate {
  try {
    const written = JSON.parse(text) as Record<string, unknown> | null;
    const isValidator = written?.[OMITTED] !== undefined && !(FIELDS in written);
    const reviver = isValidator ? acceptValidatorInput(written) : acceptAllProtoJson;
    const { draft, schema } = readSchema(JSON.parse(text, reviver));
    if (draft.meta.validateSchema(schema) !== true) {
      const [{ instancePath, message }] = draft.meta.errors as [ErrorObject];
      throw new InvalidSchemaError(`${quote(`#${instancePath}`)} in the schema ${message}.`);
    }
    // An instance of its own, because Ajv would let one schema refer to another's $id.
    const ajv = new draft.Compiler({
      ...OPTIONS,
      allErrors: true,
      meta: false,
      validateSchema: false,
      inlineRefs: false,
      formats: isValidator ? VALIDATOR_FORMATS : {},
      code: {
        regExp: Object.assign(isValidator ? compileValidatorPattern : compilePattern, { code: "re2js" }),
        optimize: false,
      },
    });
    if (!isValidator) formats.default(ajv, { keywords: false });
    for (const definition of [...KEYWORDS, ...(isValidator ? [MIN_LENGTH] : PROTOBUF_KEYWORDS)])
      ajv.removeKeyword(definition.keyword).addKeyword(definition);
    const validate = ajv.compile(schema);
    // Overflows the stack if the schema refers to itself without going deeper into the data.
    validate({});
    return (data) => (validate(data) ? [] : toMismatches(validate.errors!, data));
  } catch (error) {
    throw new InvalidSchemaError(shorten(explain(error as Error)), { cause: error });
  }
}

function readSchema(root: unknown): { readonly draft: (typeof DRAFTS)[number]; readonly schema: Schema } {
  if (typeof root === "boolean") return { draft: DRAFTS[0]!, schema: root };
  if (typeOf(root) !== "object") throw new InvalidSchemaError("A schema must be a JSON object.");
  // With $async, which is not JSON Schema, Ajv would return a promise.
  const { $schema, $async: _, ...schema } = root as Record<string, unknown>;
  const draft = DRAFTS.find(
    ({ id }) => $schema === undefined || (typeof $schema === "string" && id.test($schema)),
  );
  if (draft !== undefined) return { draft, schema };
  throw new InvalidSchemaError(
    "Set $schema to https://json-schema.org/draft/2020-12/schema or http://json-schema.org/draft-07/schema#, or leave it out. `weir types push` converts other drafts.",
  );
}

/** Prefers RE2, which runs in linear time. For what it lacks, such as lookaround, only the caller's deadline limits the time. */
function compilePattern(pattern: string): { test(text: string): boolean; toString(): string } {
  const linear = MISREAD_BY_RE2.test(pattern) ? undefined : compileLinear(pattern);
  // Ajv tells patterns apart by toString.
  if (linear !== undefined) return { test: (text) => linear.matcher(text).find(), toString: () => pattern };
  // The flag u forbids needless escapes, such as \_. Without it, those of other languages, such as \Z, would match letters.
  const strict = pattern.replace(
    /\\([^A-Za-z\d])/gu,
    (_, character: string) => `\\u{${character.codePointAt(0)!.toString(16)}}`,
  );
  const native = attempt(() => new RegExp(strict, "u"));
  if (native !== undefined) return native;
  throw new InvalidSchemaError(`The pattern ${quote(pattern)} is not a valid JavaScript regular expression.`);
}

/** Without the flag u, JavaScript takes an emoji for two characters. The schema does not say which applies, so either may match. */
function compileValidatorPattern(pattern: string): ReturnType<typeof compilePattern> {
  const compiled = compilePattern(pattern);
  return {
    test: (text) =>
      compiled.test(text) || compiled.test(text.replace(/[\u{10000}-\u{10FFFF}]/gu, "\uFFFD\uFFFD")),
    toString: () => pattern,
  };
}

/** Returns undefined if RE2 lacks the pattern's syntax. A pattern that is too costly for RE2 is not left to backtracking. */
function compileLinear(pattern: string): RE2JS | undefined {
  try {
    return RE2JS.compile(RE2JS.translateRegExp(pattern));
  } catch (error) {
    if (!BEYOND_RE2_LIMITS.test((error as Error).message)) return undefined;
    throw new InvalidSchemaError(
      `The pattern ${quote(pattern)} is too large, or nests groups more than 250 deep. Simplify it.`,
    );
  }
}

function attempt<T>(compile: () => T): T | undefined {
  try {
    return compile();
  } catch {
    return undefined;
  }
}

function explain(error: Error): string {
  if (error instanceof InvalidSchemaError) return error.message;
  if (error instanceof SyntaxError) return `The schema is not valid JSON: ${error.message}`;
  if (error instanceof RangeError) return "The schema is nested too deeply, or refers to itself without end.";
  if (error instanceof MissingRefError)
    return `The $ref ${quote(error.missingRef)} is not in the schema. Weir fetches nothing, so copy it into $defs, or for \`weir types\` into a local file.`;
  return `The schema cannot be used: ${error.message}`;
}

function toMismatches(errors: readonly ErrorObject[], data: unknown): Mismatch[] {
  const mismatches = new Map<string, Mismatch>();
  for (const error of errors) {
    if (mismatches.size === MAX_MISMATCHES) break;
    // It only repeats that the errors of `then` or `else` occurred.
    if (error.keyword === "if") continue;
    const mismatch = toMismatch(error, data);
    mismatches.set(`${mismatch.field} ${mismatch.description}`, mismatch);
  }
  return [...mismatches.values()];
}

function toMismatch({ instancePath, keyword, params, message }: ErrorObject, data: unknown): Mismatch {
  const path: (string | number)[] = [];
  let value = data;
  for (const token of instancePath.split("/").slice(1)) {
    const key = token.replaceAll("~1", "/").replaceAll("~0", "~");
    path.push(Array.isArray(value) ? Number(key) : key);
    value = (value as Record<string, unknown>)[key];
  }
  const at = (description: string, ...member: readonly string[]): Mismatch => ({
    field: shorten(printedField({ kind: "data", path: [...path, ...member] })),
    description: shorten(description),
  });
  switch (keyword) {
    case "required":
      return at("Is required.", params["missingProperty"] as string);
    case "additionalProperties":
    case "unevaluatedProperties":
      return at("Is not allowed.", (params["additionalProperty"] ?? params["unevaluatedProperty"]) as string);
    case "false schema":
      return at("Is not allowed.");
    case "type":
      return at(
        `Must be ${[params["type"] as string | string[]].flat().join(" or ")}, not ${typeOf(value)}.`,
      );
    default:
      return at(
        `${message!.replace(/^must NOT/, "must not").replace(/^./, (first) => first.toUpperCase())}.`,
      );
  }
}

function shorten(text: string): string {
  return (text.length <= MAX_TEXT_LENGTH ? text : `${text.slice(0, MAX_TEXT_LENGTH)}…`).toWellFormed();
}
