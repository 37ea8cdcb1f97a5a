import { readFileSync } from "node:fs";
import { type DescMethod } from "@bufbuild/protobuf";
import { type OpenApiDocument, type Operation, type Tag } from "#core/openapi.ts";
import { isOpenService, tenantMethods } from "../auth/scopes.ts";
import { commentOn } from "./comments.ts";
import { errorResponse, REASON_LIST } from "./errors.ts";
import { describeAccess, describeMethod, pathOf } from "./methods.ts";
import {
  describeRoute,
  describeRouteAccess,
  type DocumentedMethodRoute,
  type DocumentedRoute,
} from "./routes.ts";
import { createSchemas } from "./schemas.ts";

/** What a server serves on its main port. */
export interface ServedApi {
  readonly methods: readonly DescMethod[];
  readonly methodRoutes: readonly DocumentedMethodRoute[];
  readonly routes: readonly DocumentedRoute[];
  /** Whether it accepts only tenant tokens. */
  readonly tenantsOnly: boolean;
}

const INTRODUCTION = `Each method is a POST with a JSON body, as in the Connect protocol. The same paths also serve gRPC and gRPC-Web. The commands take the server's URL from \`WEIR_URL\` and the token from \`WEIR_TOKEN\`. Replace their placeholders, such as \`ID\`.

- Responses omit a field that has its default value: 0, false, an empty string or list, or the first value of an enum.
- 64-bit integers are strings, and bytes are base64. A duration is seconds, such as \`"1.5s"\`.
- JSON names are in lowerCamelCase, also inside an \`updateMask\`. Descriptions and errors use the protobuf names, so \`page_size\` means \`pageSize\`.
- A request with an unknown field or enum value is rejected. A later release may add both to responses.
- An error has a \`code\`, a \`message\` and \`details\`. Programs should read its reason, in \`details[0].debug.reason\`. Descriptions name the code and then the reasons, as in "NOT_FOUND (EVENT_NOT_FOUND)". Send a request again if its response has \`Retry-After\`.`;

/** The methods that most applications use, in the order of the table in docs/reference/api.md. */
const COMMON_METHODS = [
  "CreateEvent",
  "BatchCreateEvents",
  "CreateSubscription",
  "PullDeliveries",
  "AckDeliveries",
  "NackDeliveries",
  "ExtendLeases",
  "SearchEvents",
  "GetEvent",
  "AggregateEvents",
  "TailEvents",
];

/**
 * The OpenAPI document of a server. For tenants it has only the methods that they can call, and the schemas of those,
 * and names no other. gRPC's own services for health and reflection are left out.
 */
export function describeApi({ methods, methodRoutes, routes, tenantsOnly }: ServedApi): OpenApiDocument {
  // Many reasons name what only operators can do.
  const schemas = tenantsOnly ? createSchemas() : createSchemas(REASON_LIST);
  const tags = new Map<string, Tag>();
  const paths: Record<string, Record<string, Operation>> = {};
  const add = (path: string, method: string, tag: Tag, operation: Operation): void => {
    tags.set(tag.name, tag);
    (paths[path] ??= {})[method.toLowerCase()] = operation;
  };

  const addRoute = (route: DocumentedRoute): void => {
    if (route.doc === "web page") return;
    const description = route.doc(schemas);
    const operation = describeRoute(route.path, describeRouteAccess(route), description);
    add(route.path.replace("*", "{id}"), route.method, description.tag, operation);
  };
  const addMethod = (method: DescMethod): void => {
    const tag = { name: method.parent.name, description: commentOn(method.parent) };
    add(pathOf(method), "POST", tag, describeMethod(method, schemas, tenantsOnly));
  };
  const addMethodRoute = ({ path, method, doc }: DocumentedMethodRoute): void => {
    const description = doc(schemas);
    add(path, "GET", description.tag, describeRoute(path, describeAccess(method, tenantsOnly), description));
  };

  const all = methods.filter(({ parent }) => !isOpenService(parent.typeName));
  const own = tenantsOnly ? [...tenantMethods(all).keys()] : all;
  // Most readers come to send events, and few for administration or probes.
  routes.filter(({ method }) => method !== "GET").forEach(addRoute);
  own.toSorted((a, b) => rankOf(a) - rankOf(b)).forEach(addMethod);
  methodRoutes.filter(({ method }) => own.includes(method)).forEach(addMethodRoute);
  routes.filter(({ method }) => method === "GET").forEach(addRoute);
  const responses = { Error: errorResponse(schemas) };

  const document: OpenApiDocument = {
    openapi: "3.1.0",
    info: {
      title: tenantsOnly ? "Weir API for tenants" : "Weir API",
      version: readVersion(),
      description: INTRODUCTION,
      license: { name: "Apache 2.0", identifier: "Apache-2.0" },
    },
    // Relative, so that it holds behind a proxy with any path prefix.
    servers: [{ url: ".", description: "The server that this document came from." }],
    tags: [...tags.values()],
    paths,
    components: {
      securitySchemes: {
        token: {
          type: "http",
          scheme: "bearer",
          description: tenantsOnly
            ? "A tenant token."
            : "An API key or a JWT with the scope that the operation names.",
        },
      },
      responses,
      schemas: schemas.all(),
    },
  };
  if (!tenantsOnly) return document;
  const shown = new Set(own.flatMap(namesOf));
  const hidden = all.flatMap(namesOf).filter((name) => !shown.has(name));
  return withoutMentions(document, new Set(hidden));
}

/** The common methods come first, then the rest of the applications' services, and then administration. */
function rankOf({ name, parent }: DescMethod): number {
  if (parent.typeName.startsWith("weir.admin.")) return COMMON_METHODS.length + 1;
  return COMMON_METHODS.includes(name) ? COMMON_METHODS.indexOf(name) : COMMON_METHODS.length;
}

function namesOf({ name, parent }: DescMethod): string[] {
  return [name, parent.name];
}

/** Removes from every description the sentences that have one of these words. */
function withoutMentions(document: OpenApiDocument, words: ReadonlySet<string>): OpenApiDocument {
  const isKept = (sentence: string): boolean => !sentence.split(/\W+/).some((word) => words.has(word));
  return JSON.parse(JSON.stringify(document), (key, value: unknown) =>
    key === "description" && typeof value === "string"
      ? value
          .split(/(?<=\.)(?=\s)/)
          .filter(isKept)
          .join("")
          .trim()
      : value,
  ) as OpenApiDocument;
}

function readVersion(): string {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  return (JSON.parse(manifest) as { version: string }).version;
}
