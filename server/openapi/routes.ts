import { type Content, type Operation, type Tag } from "#core/openapi.ts";
import { type HttpRoute } from "../http/http-routes.ts";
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

/** A body of any media type. Generators cannot send a range of types, nor most types other than JSON and this one. */
export function anyBytes(description: string): Content {
  const schema = {
    type: "string",
    format: "binary",
    description: `${description} It can also have any other media type.`,
  };
  return { "application/octet-stream": { schema } };
}

/** Completes the description of a route from its declaration. */
export function describeRoute(
  { path, narrowScope, ...route }: Pick<HttpRoute, "path" | "scope" | "narrowScope" | "isOpenTo">,
  { tag, curl = { curl: [] }, ...operation }: RouteDescription,
): Operation {
  const scope = route.isOpenTo === undefined ? route.scope : undefined;
  const token = scope === undefined ? [] : [TOKEN_HEADER];
  return {
    ...operation,
    tags: [tag.name],
    description: paragraphs(
      operation.description,
      scope === undefined
        ? "Needs no token."
        : `Needs the scope \`${scope}\`.${narrowScope ? " A narrow form of it is enough." : ""}`,
    ),
    security: scope === undefined ? [] : [{ token: [scope] }],
    responses: { ...ERRORS, ...operation.responses },
    "x-codeSamples": Object.entries(curl).map(([label, options]) =>
      command(label, [`curl ${urlWord(path.replace("*", "ID"))}`, ...token, ...options]),
    ),
  };
}
