import { type DescMessage, type DescMethod, getOption, type JsonObject } from "@bufbuild/protobuf";
import { type CodeSample, type Content, type Operation } from "#core/openapi.ts";
import {
  narrow_scope,
  other_scopes,
  scope,
  tenant_access,
  TenantAccess,
  viewer_access,
} from "#gen/weir/v1/options_pb.ts";
import { commentOn, paragraphs } from "./comments.ts";
import { command, jsonBody, jsonWord, TOKEN_HEADER, urlWord } from "./curl.ts";
import { ERRORS } from "./errors.ts";
import { exampleOf } from "./examples.ts";
import { type Schemas } from "./schemas.ts";

const STREAM_TYPE = "application/connect+json";
const STREAM = { type: "string", format: "binary", contentMediaType: STREAM_TYPE };

const FRAMES =
  "This is a stream, which a client generated from OpenAPI cannot read: use a Connect or gRPC client. In both directions, each message follows a byte of flags and its length in four bytes, big-endian. The last frame of the response has the flags 2, and an `error` if the call failed, although the status was 200.";

const TENANTS: Readonly<Record<TenantAccess, string | undefined>> = {
  [TenantAccess.UNSPECIFIED]: undefined,
  [TenantAccess.READ]: "Any tenant token can call it.",
  [TenantAccess.WRITE]: "A tenant token can call it, unless it is read-only.",
};

/** The URL path of a method. */
export function pathOf(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`;
}

/** Says who can call a method. Tenants have no scopes. */
export function describeAccess(
  method: DescMethod,
  tenantsOnly: boolean,
): Pick<Operation, "description" | "security"> {
  const scopes = tenantsOnly ? [] : [getOption(method, scope)];
  const narrow = getOption(method, narrow_scope) ? " A narrow form of it is enough." : "";
  const sentences = [
    ...scopes.map(
      (each) => `Needs the scope \`${[each, ...getOption(method, other_scopes)].join("` or `")}\`.${narrow}`,
    ),
    TENANTS[getOption(method, tenant_access)],
    getOption(method, viewer_access) ? "So can a viewer token." : undefined,
  ];
  return { description: sentences.join(" ").trim(), security: [{ token: scopes }] };
}

/** Describes a POST to a method in Connect's JSON. A server for tenants has no reflection. */
export function describeMethod(method: DescMethod, schemas: Schemas, tenantsOnly: boolean): Operation {
  const isUnary = method.methodKind === "unary";
  const access = describeAccess(method, tenantsOnly);
  const contentOf = (message: DescMessage): Content =>
    isUnary
      ? { "application/json": { schema: schemas.of(message) } }
      : {
          [STREAM_TYPE]: {
            schema: { ...STREAM, contentSchema: { type: "array", items: schemas.of(message) } },
          },
        };
  return {
    operationId: method.name,
    tags: [method.parent.name],
    summary: method.name
      .replaceAll(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
      .replace(" api ", " API "),
    description: paragraphs(commentOn(method.parent, method), !isUnary && FRAMES, access.description),
    security: access.security,
    requestBody: { required: true, content: contentOf(method.input) },
    responses: {
      200: {
        description: isUnary ? "The call succeeded." : "The stream has begun.",
        content: contentOf(method.output),
      },
      ...ERRORS,
    },
    "x-codeSamples": commandsOf(method, !tenantsOnly),
  };
}

function commandsOf(method: DescMethod, hasReflection: boolean): CodeSample[] {
  const url = urlWord(pathOf(method));
  const request = exampleOf(method);
  if (method.methodKind === "unary")
    return [command("curl", [`curl ${url}`, TOKEN_HEADER, ...jsonBody(request)])];
  const buf = command("buf curl", [
    `buf curl --http2-prior-knowledge ${url}`,
    TOKEN_HEADER,
    `-d ${jsonWord(request)}`,
  ]);
  const curl = command("curl, which also prints the five bytes before each message", [
    `${printFrame(request)} | curl --no-buffer --output -`,
    url,
    TOKEN_HEADER,
    `-H 'Content-Type: ${STREAM_TYPE}'`,
    "--data-binary @-",
  ]);
  return [...(hasReflection ? [buf] : []), ...(method.methodKind === "server_streaming" ? [curl] : [])];
}

/** The shell works out the length, so that the user can change the message. */
function printFrame(request: JsonObject): string {
  return [
    `body=${jsonWord(request)}`,
    `size=$(printf %s "$body" | wc -c)`,
    String.raw`printf "\0\0\0$(printf '\\%03o' $((size / 256)) $((size % 256)))%s" "$body"`,
  ].join("\n");
}
