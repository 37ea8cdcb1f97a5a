import { Code } from "@connectrpc/connect";
import { codeToString } from "@connectrpc/connect/protocol-connect";
import { type Reason } from "#core/reason.ts";
import { type TraceContext, traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";
import { type ServerRequest } from "./exchange.ts";

/** The span of one request. */
export interface RequestSpan {
  /** The trace context to propagate, in place of the one that the request came with. */
  readonly context: TraceContext;
  /** Ends the span. `code` and `reason` are set for errors; `status` is the HTTP status. */
  end(result: {
    readonly code: Code | undefined;
    readonly reason: Reason | undefined;
    readonly status?: number;
  }): void;
}

/** The codes that mark a server span as failed (OpenTelemetry semantic conventions for gRPC). */
const SERVER_ERRORS: ReadonlySet<Code> = new Set([
  Code.Unknown,
  Code.DeadlineExceeded,
  Code.Unimplemented,
  Code.Internal,
  Code.Unavailable,
  Code.DataLoss,
]);

/** Starts the span of an RPC call. Returns undefined if it is not sampled. */
export function startRpcSpan(tracer: Tracer, name: string, request: ServerRequest): RequestSpan | undefined {
  const isGrpc = (request.headers["content-type"] ?? "").startsWith("application/grpc");
  const span = tracer.start("rpc", {
    name,
    attributes: { "rpc.system.name": isGrpc ? "grpc" : "connectrpc", "rpc.method": name },
    parent: parentOf(request),
  });
  return (
    span && {
      context: span.context,
      end({ code, reason }) {
        const status = isGrpc ? grpcStatus(code) : code && codeToString(code);
        if (status !== undefined) span.set({ "rpc.status_code": status });
        if (reason !== undefined) span.set({ "weir.reason": reason });
        span.end(code !== undefined && SERVER_ERRORS.has(code) ? status : undefined);
      },
    }
  );
}

/** The gRPC name of a code: upper case, and CANCELLED with two Ls. */
function grpcStatus(code: Code | undefined): string {
  if (code === undefined) return "OK";
  return code === Code.Canceled ? "CANCELLED" : codeToString(code).toUpperCase();
}

/** Starts the span of a plain HTTP request. Returns undefined if it is not sampled. */
export function startHttpSpan(tracer: Tracer, path: string, request: ServerRequest): RequestSpan | undefined {
  const { method = "", headers, socket } = request;
  const scheme = headers[":scheme"] ?? ("encrypted" in socket ? "https" : "http");
  const span = tracer.start("http", {
    name: `${method} ${path}`,
    attributes: {
      "http.request.method": method,
      "http.route": path,
      "url.path": path,
      "url.scheme": scheme === "https" ? "https" : "http",
    },
    parent: parentOf(request),
  });
  return (
    span && {
      context: span.context,
      end({ reason, status = 0 }) {
        span.set({ "http.response.status_code": status });
        if (reason !== undefined) span.set({ "weir.reason": reason });
        span.end(status >= 500 ? String(status) : undefined);
      },
    }
  );
}

/** The trace context in a request's headers. A malformed one counts as none. */
export function parentOf({ headers }: ServerRequest): TraceContext {
  return traceContextOf((name) => {
    const value = headers[name];
    return typeof value === "string" ? value : undefined;
  });
}

/** Tells a handler that the traceparent in its headers is of a trace that the server has started, and not the caller. */
export const NEW_TRACE_HEADER = "weir-new-trace";
