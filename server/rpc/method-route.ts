import { type DescMethod } from "@bufbuild/protobuf";
import { createHandlerContext, type HandlerContext } from "@connectrpc/connect";
import { type UniversalHandler, type UniversalHandlerFn } from "@connectrpc/connect/protocol";
import { abortableItems, causeOf, type DeadlineLimits, MAX_TIMER_MS } from "../http/deadlines.ts";
import { callKey, methodName, onAbort } from "./call.ts";
import { type ErrorMapper } from "./error-mapper.ts";
import { toHttpResponse } from "./errors.ts";

/**
 * A plain GET route whose requests are calls of a server-streaming method. They have the method's access rules, limits,
 * deadline and metrics, and end with their token as its calls do.
 */
export interface MethodRoute {
  readonly path: string;
  readonly method: DescMethod;
  /**
   * Yields the parts of one JSON document, each when the client has taken the previous part. An error before the first
   * part is sent as the response. A later error breaks the response off.
   */
  readonly handle: (query: URLSearchParams, context: HandlerContext) => AsyncGenerator<string, void>;
}

/** Options of {@link createRouteHandler}. */
export interface RouteHandlerOptions {
  /** Authorises a call and applies its caller's limits, or throws. */
  readonly gate: (context: HandlerContext) => Promise<void>;
  readonly mapError: ErrorMapper;
  readonly deadlines: DeadlineLimits;
  readonly shutdown: AbortSignal;
}

const HEADERS = {
  "content-type": "application/json",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
};

/** Makes a route a handler like those of connect-node, so that the same code serves both. */
export function createRouteHandler(route: MethodRoute, options: RouteHandlerOptions): UniversalHandler {
  const { method } = route;

  /** Yields the body, and ends the call with its outcome. */
  async function* run(context: ReturnType<typeof createHandlerContext>): AsyncGenerator<Uint8Array, void> {
    const { signal, values } = context;
    try {
      await options.gate(context);
      const call = values.get(callKey)!;
      call.read = true;
      await call.admit?.();
      const parts = route.handle(new URL(context.url).searchParams, context);
      // A client that has stopped reading never resumes this generator, so its `finally` may not run.
      onAbort(signal, () => {
        context.abort();
        parts.return().catch(() => undefined);
      });
      for await (const part of abortableItems(parts, signal)) yield Buffer.from(part);
    } catch (cause) {
      const error = options.mapError(causeOf(cause, signal), methodName(method));
      context.abort(error);
      throw error;
    } finally {
      context.abort();
    }
  }

  const handle: UniversalHandlerFn = async (request) => {
    if (request.method !== "GET") return { status: 405 };
    const context = createHandlerContext({
      service: method.parent,
      method,
      protocolName: "http",
      requestMethod: request.method,
      url: request.url,
      requestHeader: request.header,
      requestSignal: request.signal,
      shutdownSignal: options.shutdown,
      timeoutMs: Math.min(options.deadlines.maxStreamMs, MAX_TIMER_MS),
      ...(request.contextValues && { contextValues: request.contextValues }),
    });
    const parts = run(context);
    try {
      const first = await parts.next();
      return { status: 200, header: new Headers(HEADERS), body: concat(first.value!, parts) };
    } catch (error) {
      const { status, headers, body } = toHttpResponse(options.mapError(error, methodName(method)));
      return { status, header: new Headers(headers), body: concat(body) };
    }
  };

  return Object.assign(handle, {
    service: method.parent,
    method,
    requestPath: route.path,
    protocolNames: ["http"],
    allowedMethods: ["GET"],
    supportedContentType: Object.assign(() => true, { supported: [] }),
  });
}

async function* concat(first: Uint8Array, rest?: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield first;
  if (rest !== undefined) yield* rest;
}
