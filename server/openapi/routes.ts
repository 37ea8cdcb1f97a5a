import { type Content, type Operation, type Tag } from "#core/openapi.ts";
import { type HttpRoute } from "../http/http-routes.ts";
import { type MethodRoute } from "../rpc/method-route.ts";
import { paragraphs } from "./comments.ts";
import { command, TOKEN_HEADER, urlWord } from "./curl.ts";
import { ERRORS } from "./errors.ts";
import { type Schemas } from "./schemas.ts";

/** What the OpenAPI document says about a route, apart from its method, path and scope. */
export type RouteDoc = (schemas: Schemas) => RouteDescription;

/** Its responses need not include the usual errors. */
export interface RouteDescription extends Omit<Operation, "tags" | "security" | "x-codeSamples"> {
  readonly tag: Tag;
  /** By label, the options of each curl command, apart from the URL and the token. Default: one command without any. */
  readonly curl?: Readonly<Record<string, readonly string[]>>;
}

/** A route of the server. It must be described, unless it is a page for browsers. */
export interface DocumentedRoute extends HttpRoute {
  readonly doc: RouteDoc | "web page";
}

/** A route that calls a method, with its description. */
export interface DocumentedMethodRoute extends MethodRoute {
  readonly doc: RouteDoc;
}

/** A body of any media type. Generators cannot send a range of types, nor most types other than JSON and this one. */
export function anyBytes(description: string): Content {
  const schema = {
    type: "string",
    format: "binary",
    description: `${description} It can also have any other media type.`,
  };
  return { "application/octet-stream": { schema } };
}

/** Says who can use a route. */
export function describeRouteAccess({
  scope,
  narrowScope,
}: Pick<HttpRoute, "scope" | "narrowScope">): Pick<Operation, "description" | "security"> {
  if (scope === undefined) return { description: "Needs no token.", security: [] };
  const description = `Needs the scope \`${scope}\`.${narrowScope ? " A narrow form of it is enough." : ""}`;
  return { description, security: [{ token: [scope] }] };
}

/** Completes the description of a route. */
export function describeRoute(
  path: string,
  access: Pick<Operation, "description" | "security">,
  { tag, curl = { curl: [] }, ...operation }: RouteDescription,
): Operation {
  const token = access.security.length === 0 ? [] : [TOKEN_HEADER];
  return {
    ...operation,
    tags: [tag.name],
    description: paragraphs(operation.description, access.description),
    security: access.security,
    responses: { ...ERRORS, ...operation.responses },
    "x-codeSamples": Object.entries(curl).map(([label, options]) =>
      command(label, [`curl ${urlWord(path.replace("*", "ID"))}`, ...token, ...options]),
    ),
  };
}
