import { cors as connectCors } from "@connectrpc/connect";
import cors from "cors";
import { type ServerRequest, type ServerResponse } from "./exchange.ts";

/** Responds to a preflight request, or adds the CORS headers and calls `next`. */
export type Cors = (request: ServerRequest, response: ServerResponse, next: () => void) => void;

const MAX_AGE_S = 7_200;

/** CORS for Connect, gRPC-Web and the HTTP routes. `*` allows any origin; an empty list disables CORS. */
export function createCors(origins: readonly string[]): Cors {
  if (origins.length === 0) return (_request, _response, next) => next();
  const handler = cors<ServerRequest>({
    origin: origins.includes("*") ? "*" : [...origins],
    methods: [...connectCors.allowedMethods],
    // All requested headers are allowed, because binary-mode events use arbitrary ce-* headers.
    exposedHeaders: [...connectCors.exposedHeaders, "Retry-After", "WWW-Authenticate"],
    maxAge: MAX_AGE_S,
  });
  return (request, response, next) => {
    // The library takes every OPTIONS request for a preflight.
    const isHandshake = request.method === "OPTIONS" && "webhook-request-origin" in request.headers;
    if (isHandshake) next();
    else handler(request, response, next);
  };
}
