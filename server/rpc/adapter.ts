import * as http2 from "node:http2";
import { Code, type ConnectError, type ContextValues, createContextValues } from "@connectrpc/connect";
import { type UniversalHandler, type UniversalServerRequest } from "@connectrpc/connect/protocol";
import {
  rejectInvalidNodeRequest,
  universalRequestFromNodeRequest,
  universalResponseToNodeResponse,
} from "@connectrpc/connect-node";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type TraceContext, traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { NEW_TRACE_HEADER } from "../http/request-span.ts";
import { callerKey, shareOf } from "../auth/auth.ts";
import { markCallEnded } from "../http/stalled-responses.ts";
import { type BodyBudget, createByteCount, createFrameCount, type Reservation } from "../http/body-budget.ts";
import { clampDeadline, type DeadlineLimits } from "../http/deadlines.ts";
import { type ErrorMapper } from "./error-mapper.ts";
import { toHttpResponse, messageTooLarge, methodNotAllowed, toConnectError } from "./errors.ts";
import { sendContinue } from "../http/expect-continue.ts";
import { writeResponse } from "../http/response.ts";
import { type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { checkMessages, isFramed } from "./message-limits.ts";
import { bodyChunks, discardBody } from "../http/request-body.ts";
import { type RequestSpan } from "../http/request-span.ts";
import { type Call, callKey, measureCall, methodName, onAbort } from "./call.ts";

/** Options of {@link serveCall}. */
export interface AdapterOptions {
  readonly deadlines: DeadlineLimits;
  readonly mapError: ErrorMapper;
  readonly telemetry: Telemetry;
  /** The message size limit, before and after decompression. */
  readonly readLimitBytes: number;
  /** The size limit of the whole body. Needed where `readLimitBytes` is below the limit that connect-node enforces. */
  readonly maxBodyBytes?: number;
  /** The most fields and elements in a message, if that is below MAX_PARTS. */
  readonly maxParts?: number;
  readonly bodies: BodyBudget;
  /** What a request counts as in `bodies` before its first byte, which limits how many can be unfinished. Default: 0. */
  readonly overheadBytes?: number;
}

/** Serves one call through connect-node's handler for its method. Never rejects. */
export async function serveCall(
  options: AdapterOptions,
  handler: UniversalHandler,
  request: ServerRequest,
  response: ServerResponse,
  span: RequestSpan | undefined,
): Promise<void> {
  const { method } = handler;
  const begun = { startedAt: performance.now(), span };
  const reject = async (error: ConnectError, status?: number): Promise<void> => {
    measureCall(options, method, begun, error);
    const reply = toHttpResponse(error);
    await writeResponse({ ...reply, status: status ?? reply.status }, request, response);
  };
  try {
    if (rejectInvalidNodeRequest(request) !== undefined) return await reject(addressInvalid());
    const values = createContextValues();
    const reservation = openReservation(options.bodies, values);
    const isStream = method.methodKind !== "unary";
    const universal = universalRequestOf(request, response, values, { ...begun, reservation }, options);
    clampDeadline(universal.header, isStream, options.deadlines);
    const { header } = universal;
    const body = checkMessages(
      universal.body,
      header,
      method.input,
      options.readLimitBytes,
      reservation.reserve,
      options.maxParts,
    );
    const reply = await handler({ ...universal, body });
    if (reply.body === undefined)
      return await reject(unsupportedRequest(handler, request, reply.status), reply.status);
    await discardBody(request, response);
    // A malformed HTTP body has already got its response, in http/client-errors.ts.
    if (response.headersSent) return;
    await universalResponseToNodeResponse(reply, response);
  } catch (error) {
    // Only write errors get here. If the client disconnected, the call's signal has already reported that.
    if (!response.destroyed && !isReset(response)) options.mapError(error, methodName(method));
    response.destroy();
  }
}

/** No byte is read before the call is authorised, so the caller is known by then. */
function openReservation(bodies: BodyBudget, values: ContextValues): Reservation {
  return bodies.open(() => shareOf(values.get(callerKey)));
}

/** Whether the connection broke, or an HTTP/2 stream was reset. A failed write can be the first sign of it. */
function isReset(response: ServerResponse): boolean {
  if (response instanceof http2.Http2ServerResponse) return response.stream.aborted;
  return (response.socket?.errored ?? null) !== null;
}

/** Converts the request for connect-node. */
function universalRequestOf(
  request: ServerRequest,
  response: ServerResponse,
  values: ContextValues,
  begun: Pick<Call, "startedAt" | "span" | "reservation">,
  { bodies, maxBodyBytes = Infinity, overheadBytes = 0 }: AdapterOptions,
): UniversalServerRequest & { readonly body: AsyncIterable<Uint8Array> } {
  const universal = universalRequestFromNodeRequest(request, response, undefined, values);
  if (begun.span !== undefined) setTraceHeaders(begun.span.context, universal.header);
  const { signal } = universal;
  const isClientGone = (): boolean => signal.aborted || isReset(response);
  const over = (): void => markCallEnded(response);
  const early = new AbortController();
  const abort = (reason: unknown): void => early.abort(reason);
  onAbort(signal, () => abort(signal.reason));
  const call: Call = { ...begun, isClientGone, signal, abort, markEnded: over, read: false };
  values.set(callKey, call);
  async function* body(): AsyncGenerator<Uint8Array> {
    sendContinue(request);
    const reservation = openReservation(bodies, values);
    const reserve = (bytes: number): void => {
      const rejection = reservation.reserve(overheadBytes + bytes);
      if (rejection !== undefined) throw rejection;
    };
    const count = isFramed(universal.header) ? createFrameCount() : createByteCount();
    let size = 0;
    // Release on abort too: a consumer may stop iterating without closing the generator.
    onAbort(call.signal, () => reservation.release());
    reserve(0);
    for await (const chunk of bodyChunks(universal.body as AsyncIterable<Uint8Array>, call.signal)) {
      size += chunk.length;
      if (size > maxBodyBytes) throw messageTooLarge(maxBodyBytes);
      reserve(count(chunk));
      yield chunk;
    }
    reservation.release();
  }
  return { ...universal, signal: early.signal, body: body() };
}

/** Passes the trace context to the handler in the headers, which is far cheaper than AsyncLocalStorage. */
export function setTraceHeaders({ traceParent, traceState }: TraceContext, header: Headers): void {
  if (traceContextOf((name) => header.get(name)).traceParent === undefined) header.set(NEW_TRACE_HEADER, "1");
  if (traceParent !== undefined) header.set("traceparent", traceParent);
  if (traceState === undefined) header.delete("tracestate");
  else header.set("tracestate", traceState);
}

function addressInvalid(): ConnectError {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_REQUEST",
    message: "The request needs a valid Host header or :authority.",
  });
}

/** Turns a bare HTTP status from connect-node into an error with an explanation. */
function unsupportedRequest(handler: UniversalHandler, request: ServerRequest, status: number): ConnectError {
  const code = Code.Unimplemented;
  switch (status) {
    case 405:
      return methodNotAllowed(request.method ?? "", handler.allowedMethods);
    case 415: {
      const given = request.headers["content-type"] ?? "";
      const message = /^application\/grpc-web-text/i.test(given)
        ? "grpc-web-text is not supported. Use binary gRPC-Web (application/grpc-web) or Connect."
        : `This method does not take the content-type "${given.slice(0, 64)}". ${
            handler.method.methodKind === "unary" ? UNARY_ADVICE : STREAM_ADVICE
          }`;
      return toConnectError({ code: Code.InvalidArgument, reason: "UNSUPPORTED_MEDIA_TYPE", message });
    }
    case 505:
      return toConnectError({
        code,
        reason: "UNIMPLEMENTED",
        message: "This method uses bidirectional streaming, which needs HTTP/2.",
      });
    default:
      return toConnectError({
        code,
        reason: "UNIMPLEMENTED",
        message: `The call cannot be served (status ${String(status)}).`,
      });
  }
}

const UNARY_ADVICE = "Use application/json, application/proto, application/grpc or application/grpc-web.";
const STREAM_ADVICE =
  "It streams, so each message needs a five-byte prefix. Call it with an SDK or buf curl, " +
  "or use application/connect+json, application/connect+proto, application/grpc or application/grpc-web.";
