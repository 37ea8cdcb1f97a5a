import { type Telemetry } from "#runtime/telemetry.ts";
import { type TraceContext } from "#runtime/telemetry/trace-context.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";
import { type Authorize, type Caller, denyViewer } from "../auth/auth.ts";
import { type BodyBudget } from "./body-budget.ts";
import { measureRequest } from "../rpc/call.ts";
import { createCallDeadlines } from "../rpc/call-deadlines.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { toHttpResponse, methodNotAllowed } from "../rpc/errors.ts";
import { type HttpResponse, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { writeResponse } from "./response.ts";
import { type RequestSpan, NEW_TRACE_HEADER, parentOf, startHttpSpan } from "./request-span.ts";
import { type OnChunk, readBody, readChunks } from "./request-body.ts";
import { routeAccess, type Scope } from "../auth/scopes.ts";

/** An HTTP request whose token has been verified and whose body has been read. */
export interface HttpCall {
  readonly method: string;
  /** As requested, not decoded, without the query. */
  readonly path: string;
  /** In the order received, with lower-case names. Repeated headers stay separate. */
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly query: URLSearchParams;
  /** The query as it was sent, without the "?". */
  readonly rawQuery: string;
  /** Complete and decompressed. Empty if the route reads no body. */
  readonly body: Uint8Array;
  /** For a route without `maxBodyBytes`: reads the body as it arrives, without decompressing or keeping it. */
  readonly readChunks: (maxBytes: number, onChunk: OnChunk) => Promise<void>;
  readonly caller: Caller;
  /** Aborted at the deadline, when the client disconnects, or when the shutdown drain ends. */
  readonly signal: AbortSignal;
}

/** A plain HTTP route. A GET route also serves HEAD. */
export interface HttpRoute {
  readonly method: "GET" | "POST" | "OPTIONS";
  /** The handler also gets the methods that no route of its path has, and rejects them itself. */
  readonly getsOtherMethods?: true;
  /** Matched exactly, except that "/name/*" matches everything under "/name/". */
  readonly path: string;
  /** The required scope. Only the open routes in auth/scopes.ts have none. */
  readonly scope?: Scope;
  /** Also admits tokens with a narrow form of the scope. The handler must keep them to its patterns. */
  readonly narrowScope?: true;
  /** The body size limit, before and after decompression. If unset, the body is not read. */
  readonly maxBodyBytes?: number;
  /** Shortens the deadline of a request to this path, in milliseconds. */
  readonly timeoutMs?: (path: string) => number;
  /** Errors made by toConnectError are sent as they are. Any other error becomes INTERNAL. */
  readonly handle: (call: HttpCall) => Promise<HttpResponse> | HttpResponse;
}

/** Options of {@link createHttpRoutes}. */
export interface HttpRoutesOptions {
  readonly routes: readonly HttpRoute[];
  readonly authorize: Authorize;
  readonly mapError: ErrorMapper;
  /** The memory budget for bodies being read. */
  readonly bodies: BodyBudget;
  readonly telemetry: Telemetry;
  /** Creates a span for every request to a route that needs a token. */
  readonly tracer?: Tracer | undefined;
  /** The deadline of a request, in milliseconds. */
  readonly timeoutMs: number;
  /** Aborted with a SHUTTING_DOWN error when in-flight requests must end. */
  readonly shutdown: AbortSignal;
}

/** Serves the request if a route has its path, and returns whether one does. Never throws. */
export type HttpRoutes = (request: ServerRequest, response: ServerResponse) => boolean;

/**
 * Dispatches plain HTTP routes. It checks the method, then the token and scope, then reads the body and calls the
 * handler, all within the deadline.
 *
 * @throws AccessError if a route that is not open has no scope.
 */
export function createHttpRoutes(options: HttpRoutesOptions): HttpRoutes {
  const access = routeAccess(options.routes);
  const withDeadline = createCallDeadlines(options.shutdown);
  const paths = Map.groupBy(options.routes, ({ path }) => path);
  const wildcards = [...paths.keys()].filter((path) => path.endsWith("/*"));
  return (request, response) => {
    const [requested = "", query = ""] = (request.url ?? "").split(/\?(.*)/s, 2);
    // The route's own path names spans and metrics, so that a request cannot create label values.
    const path = paths.has(requested)
      ? requested
      : (wildcards.find((each) => requested.startsWith(each.slice(0, -1))) ?? "");
    const routes = paths.get(path);
    if (routes === undefined) return false;
    const method = request.method === "HEAD" ? "GET" : request.method;
    const route =
      routes.find((each) => each.method === method) ?? routes.find((each) => each.getsOtherMethods);
    const needed = route && access.get(route);
    const span =
      options.tracer === undefined || needed === undefined || needed === "open"
        ? undefined
        : startHttpSpan(options.tracer, path, request);
    const handle = async (): Promise<HttpResponse> => {
      if (route === undefined || needed === undefined)
        throw methodNotAllowed(
          request.method ?? "",
          routes.map((each) => each.method),
        );
      const timeoutMs = Math.min(options.timeoutMs, route.timeoutMs?.(requested) ?? Infinity);
      return await withDeadline(timeoutMs, response, async (signal) => {
        const caller = denyViewer(await options.authorize(request.headers.authorization, needed, route));
        const body =
          route.maxBodyBytes === undefined
            ? NO_BODY
            : await readBody(request, { maxBytes: route.maxBodyBytes, bodies: options.bodies }, signal);
        return await route.handle({
          method: request.method ?? "",
          path: requested,
          headers: headersOf(request, span?.context),
          get query() {
            return new URLSearchParams(query);
          },
          rawQuery: query,
          body,
          readChunks: (maxBytes, onChunk) => readChunks(request, maxBytes, signal, onChunk),
          caller,
          signal,
        });
      });
    };
    void respond(options, path, span, request, response, handle);
    return true;
  };
}

const NO_BODY = new Uint8Array();

/** Omits HTTP/2 pseudo-headers, and substitutes the trace context of the request's span if it has one. */
function headersOf(request: ServerRequest, trace: TraceContext | undefined): HttpCall["headers"] {
  const { rawHeaders } = request;
  const headers: (readonly [string, string])[] = [];
  for (let i = 0; i + 1 < rawHeaders.length; i += 2) {
    const [name = "", value = ""] = [rawHeaders[i], rawHeaders[i + 1]];
    if (!name.startsWith(":")) headers.push([name.toLowerCase(), value]);
  }
  if (trace === undefined) return headers;
  const others = headers.filter(([name]) => name !== "traceparent" && name !== "tracestate");
  if (trace.traceParent !== undefined) others.push(["traceparent", trace.traceParent]);
  if (trace.traceState !== undefined) others.push(["tracestate", trace.traceState]);
  if (parentOf(request).traceParent === undefined) others.push([NEW_TRACE_HEADER, "1"]);
  return others;
}

async function respond(
  options: HttpRoutesOptions,
  path: string,
  span: RequestSpan | undefined,
  request: ServerRequest,
  response: ServerResponse,
  work: () => Promise<HttpResponse>,
): Promise<void> {
  const startedAt = performance.now();
  const outcome = await work().then(
    (value) => ({ value, error: undefined }),
    (caught: unknown) => {
      const error = options.mapError(caught, path);
      return { value: toHttpResponse(error), error };
    },
  );
  measureRequest(options, path, { startedAt, span }, outcome.error, outcome.value.status);
  await writeResponse(outcome.value, request, response);
}
