import { SERVER_TAG } from "../health/route-docs.ts";
import { type HttpResponse } from "../http/exchange.ts";
import { describeApi, type ServedApi } from "./document.ts";
import { type DocumentedRoute } from "./routes.ts";

/** GET /openapi.json, which describes the API and itself. The document is built for the first request, and then kept. */
export function openApiRoute(api: ServedApi): DocumentedRoute {
  let response: HttpResponse | undefined;
  const route: DocumentedRoute = {
    method: "GET",
    path: "/openapi.json",
    doc: () => ({
      operationId: "GetOpenApiDocument",
      tag: SERVER_TAG,
      summary: "Get this document",
      description: "Describes what this server serves, in OpenAPI 3.1.",
      responses: {
        200: {
          description: "The document.",
          content: { "application/json": { schema: { type: "object", additionalProperties: true } } },
        },
      },
    }),
    handle: () =>
      (response ??= {
        status: 200,
        headers: { "content-type": "application/json", "x-content-type-options": "nosniff" },
        // Bytes, so that all responses share one copy.
        body: Buffer.from(JSON.stringify(describeApi({ ...api, routes: [...api.routes, route] }))),
      }),
  };
  return route;
}
