import { type DescField } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { codeToString } from "@connectrpc/connect/protocol-connect";
import { type Operation, type Response, type Schema } from "#core/openapi.ts";
import { REASONS } from "#core/reason.ts";
import { ErrorInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { anyDetail, type Schemas } from "./schemas.ts";

const CODES = Object.values(Code)
  .filter((code) => typeof code === "number")
  .map(codeToString);

/** Lists every reason in the schema of ErrorInfo. */
export const REASON_LIST: ReadonlyMap<DescField, Schema> = new Map([
  [ErrorInfoSchema.field.reason, { enum: REASONS }],
]);

/** The responses of an operation that fails with {@link errorResponse}. Some generators cannot read a range such as 4XX. */
export const ERRORS: Operation["responses"] = {
  400: { $ref: "#/components/responses/Error" },
  default: { $ref: "#/components/responses/Error" },
};

/** The header of a response to a request that can be sent again. */
export const RETRY_AFTER: NonNullable<Response["headers"]> = {
  "Retry-After": {
    description: "Set if a retry can help: the seconds to wait first.",
    schema: { type: "integer", minimum: 0 },
  },
};

/** The response to a request that failed. */
export function errorResponse(schemas: Schemas): Response {
  return {
    description: "The request failed.",
    headers: {
      ...RETRY_AFTER,
      "WWW-Authenticate": {
        description: "Set if the token is missing or invalid, or lacks a scope.",
        schema: { type: "string" },
      },
    },
    content: { "application/json": { schema: errorSchema(schemas) } },
  };
}

/** Refers to Connect's JSON form of an error. */
export function errorSchema(schemas: Schemas): Schema {
  const detail = (): Schema => ({
    description: "A detail of an error.",
    ...anyDetail("type", (type) => [
      type.typeName,
      schemas.named(`${type.name}Detail`, () => ({
        type: "object",
        required: ["type", "value", "debug"],
        properties: {
          type: { type: "string", const: type.typeName },
          value: { type: "string", description: "The detail in protobuf, as base64 without padding." },
          debug: { ...schemas.of(type), description: "The same detail in JSON." },
        },
      })),
    ]),
  });
  return schemas.named("Error", () => ({
    type: "object",
    description: "Why a request failed.",
    required: ["code", "message", "details"],
    properties: {
      code: { type: "string", description: "The gRPC status code, in lower case.", enum: CODES },
      message: { type: "string", description: "What happened and what to do. For people: it can change." },
      details: {
        type: "array",
        description:
          "An ErrorInfo with the reason, then a BadRequest if fields are invalid, and a RetryInfo if a retry can help.",
        items: schemas.named("ErrorDetail", detail),
      },
    },
  }));
}
