import { Ajv2020 } from "ajv/dist/2020.js";
import formats from "ajv-formats";
import { expect } from "vitest";

import { type OpenApiDocument, type Response as Described, type Schema } from "#core/openapi.ts";

/** A response, with its body parsed if it is JSON. */
export interface Reply {
  readonly status: number;
  readonly body: unknown;
}

/** A server's OpenAPI document, and Ajv's opinion on whether messages match it. */
export interface Reference {
  readonly document: OpenApiDocument;
  /** How the JSON request of a POST differs from its schema. */
  requestFaults(path: string, body: unknown): string[];
  /** Fails unless the operation describes the response. Returns the body, or the messages and end of a stream. */
  expectDescribed(method: string, path: string, status: number, contentType: string, body: Buffer): unknown;
  /** Makes a request, and fails unless the operation describes the response. */
  fetch(pathAndQuery: string, init?: RequestInit): Promise<Reply>;
  /** Like `fetch`, for a POST of JSON. */
  post(path: string, token: string, body: unknown, contentType?: string): Promise<Reply>;
}

/** Fetches the document, without a token. */
export async function loadReference(baseUrl: string): Promise<Reference> {
  const document = (await (await fetch(`${baseUrl}/openapi.json`)).json()) as OpenApiDocument;
  const [requestFaults, responseFaults] = [validator(document, "readOnly"), validator(document, "writeOnly")];

  const reference: Reference = {
    document,
    requestFaults: (path, body) =>
      requestFaults(Object.values(document.paths[path]!["post"]!.requestBody!.content)[0]!.schema, body),
    expectDescribed(method, path, status, contentType, body) {
      const { responses } = document.paths[path]![method.toLowerCase()]!;
      const listed = responses[status] ?? (status >= 400 ? responses["default"] : undefined);
      if (listed === undefined) throw new Error(`${path} does not describe the status ${status}.`);
      const { content }: Described = "$ref" in listed ? document.components.responses["Error"]! : listed;
      if (content === undefined) return undefined;
      const mediaType = contentType.split(";")[0]!;
      expect(Object.keys(content)).toContain(mediaType);
      const { schema } = content[mediaType]!;
      const itemSchema = schema.contentSchema?.items;
      if (itemSchema !== undefined) {
        const frames = framesOf(body);
        const messages = frames.filter(({ flags }) => flags === 0).map(({ value }) => value);
        expect([path, ...messages.flatMap((each) => responseFaults(itemSchema, each))]).toEqual([path]);
        return { messages, end: frames.find(({ flags }) => flags === 2)?.value };
      }
      const value: unknown = mediaType === "application/json" ? JSON.parse(body.toString()) : body.toString();
      expect([path, ...responseFaults(schema, value)]).toEqual([path]);
      return value;
    },
    async fetch(pathAndQuery, init = {}) {
      const response = await fetch(baseUrl + pathAndQuery, init);
      const { status, headers } = response;
      const [path, bytes] = [pathAndQuery.split("?")[0]!, Buffer.from(await response.arrayBuffer())];
      const contentType = headers.get("content-type") ?? "";
      return {
        status,
        body: reference.expectDescribed(init.method ?? "GET", path, status, contentType, bytes),
      };
    },
    post: (path, token, body, contentType = "application/json") =>
      reference.fetch(path, {
        method: "POST",
        headers: { authorization: `Bearer ${token}`, "content-type": contentType },
        body: JSON.stringify(body),
      }),
  };
  return reference;
}

/** Validates more strictly than the document asks: it also rejects members that are not described, or are `forbidden`. */
function validator(
  document: OpenApiDocument,
  forbidden: "readOnly" | "writeOnly",
): (schema: Schema, value: unknown) => string[] {
  /** A part of an `allOf` and a named schema stay open, because they are closed where they are used. */
  const tighten = (schema: Schema, isOpen = false): Schema => {
    if (schema[forbidden] === true) return { not: {} };
    const { $ref, properties, items, additionalProperties: values, allOf, anyOf } = schema;
    return {
      ...schema,
      ...($ref && { $ref: $ref.replace("#/components/schemas/", "weir:") }),
      ...(properties && {
        properties: Object.fromEntries(
          Object.entries(properties).map(([name, each]) => [name, tighten(each)]),
        ),
      }),
      ...(items && { items: tighten(items) }),
      ...(typeof values === "object" && { additionalProperties: tighten(values) }),
      ...(allOf && { allOf: allOf.map((each) => tighten(each, true)) }),
      ...(anyOf && { anyOf: anyOf.map((each) => tighten(each)) }),
      ...(!isOpen && ($ref ?? properties ?? allOf) && { unevaluatedProperties: false }),
    };
  };
  // Most schemas check only a few messages, so optimising their code costs more than it saves.
  const ajv = new Ajv2020({
    strictTypes: false,
    validateSchema: false,
    inlineRefs: false,
    code: { optimize: false },
  });
  // These only guide generators.
  ajv.removeKeyword("discriminator").addVocabulary(["discriminator", "x-parent"]);
  formats.default(ajv);
  for (const [name, schema] of Object.entries(document.components.schemas))
    ajv.addSchema(tighten(schema, true), `weir:${name}`);
  return (schema, value) =>
    ajv.validate(tighten(schema), value)
      ? []
      : ajv.errors!.map(
          ({ instancePath, message, params }) => `${instancePath} ${message} ${JSON.stringify(params)}`,
        );
}

/** The complete frames of a Connect stream. */
export function framesOf(bytes: Buffer): { flags: number; value: unknown }[] {
  const end = bytes.length < 5 ? Infinity : 5 + bytes.readUInt32BE(1);
  if (end > bytes.length) return [];
  return [
    { flags: bytes[0]!, value: JSON.parse(bytes.toString("utf8", 5, end)) },
    ...framesOf(bytes.subarray(end)),
  ];
}
