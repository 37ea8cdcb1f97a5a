import { once } from "node:events";
import {
  create,
  type DescMethodServerStreaming,
  type DescService,
  isMessage,
  type Message,
} from "@bufbuild/protobuf";
import {
  Code,
  type ConnectError,
  createServiceImplSpec,
  type HandlerContext,
  type MethodImplSpec,
  type ServiceImpl,
} from "@connectrpc/connect";
import { createMethodSerializationLookup, encodeEnvelope } from "@connectrpc/connect/protocol";
import {
  contentTypeStreamRegExp,
  endStreamFlag,
  endStreamToJson,
} from "@connectrpc/connect/protocol-connect";
import { type Authorize } from "../auth/auth.ts";
import { type Scope } from "../auth/scopes.ts";
import { JSON_OPTIONS, toConnectError } from "./errors.ts";
import { type BodyBudget } from "../http/body-budget.ts";
import { type WithDeadline } from "./call-deadlines.ts";
import { abortable, MAX_TIMER_MS } from "../http/deadlines.ts";
import { type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { demandMessage } from "./message-bound.ts";
import { discardBody, readBody } from "../http/request-body.ts";
import { type RequestSpan } from "../http/request-span.ts";
import { type MeasureOptions, measureCall, methodName } from "./call.ts";
import { createContext, isPlainPost, MOST_BYTES, parse } from "./unary.ts";

// What unary.ts is to unary calls, this is to methods that answer with a stream: most of all to tails, which are many and idle.
// A stream of the RPC library holds some ten generators, each with its promises; here it holds its handler.

/** What streams need of what all RPC methods share. */
export interface ServerStreamOptions extends MeasureOptions {
  readonly authorize: Authorize;
  /** Its signal is raised when the server begins to stop, too. */
  readonly withDeadline: WithDeadline;
  readonly bodies: BodyBudget;
  readonly deadlines: { readonly maxStreamMs: number };
  /** Takes the place of a stream until the answer is disposed of. Throws a ConnectError where there is none. */
  readonly takePlace: () => Disposable;
}

/** A method that answers with a stream, as it is served here. */
export interface ServerStreamMethod {
  readonly method: DescMethodServerStreaming;
  readonly impl: (message: Message, context: HandlerContext) => AsyncIterable<unknown>;
  readonly serialization: ReturnType<typeof createMethodSerializationLookup>;
}

/** The methods of a service that answer with a stream. */
export function serverStreamMethods<S extends DescService>(
  service: S,
  implementation: Partial<ServiceImpl<S>>,
): ServerStreamMethod[] {
  const specs: MethodImplSpec[] = Object.values(createServiceImplSpec(service, implementation).methods);
  return specs.flatMap((spec): ServerStreamMethod[] => {
    if (spec.kind !== "server_streaming") return [];
    const limits = { readMaxBytes: MOST_BYTES, writeMaxBytes: 0xffff_ffff };
    const binary = { readUnknownFields: false };
    const serialization = createMethodSerializationLookup(spec.method, binary, JSON_OPTIONS, limits);
    return [{ method: spec.method, impl: spec.impl as ServerStreamMethod["impl"], serialization }];
  });
}

/** Whether the request is for a plain stream: Connect's protocol, a small body, and nothing compressed either way. */
export function isPlainStream(request: ServerRequest): boolean {
  const { headers } = request;
  return (
    isPlainPost(request) &&
    contentTypeStreamRegExp.test(headers["content-type"] ?? "") &&
    headers["connect-content-encoding"] === undefined &&
    headers["connect-accept-encoding"] === undefined &&
    Number(headers["content-length"] ?? 0) <= MOST_BYTES
  );
}

/** Serves a plain stream. Never rejects. */
export async function serveStream(
  options: ServerStreamOptions,
  stream: ServerStreamMethod,
  scope: Scope,
  span: RequestSpan | undefined,
  request: ServerRequest,
  response: ServerResponse,
): Promise<void> {
  const startedAt = performance.now();
  const { method } = stream;
  const asked = Number(request.headers["connect-timeout-ms"] ?? Number.POSITIVE_INFINITY);
  const timeoutMs = Math.min(asked, options.deadlines.maxStreamMs, MAX_TIMER_MS);
  let error: ConnectError | undefined;
  try {
    await options.withDeadline(timeoutMs, response, (signal, endWithin) =>
      answer(options, stream, scope, { request, span, signal, timeoutMs, endWithin }, response),
    );
  } catch (caught) {
    error = options.funnel(caught, methodName(method));
  }
  measureCall(options, method, { startedAt, span }, error);
  await discardBody(request, response);
  if (response.destroyed) return;
  if (!response.headersSent) response.writeHead(200, { "content-type": request.headers["content-type"] });
  const end = JSON.stringify(endStreamToJson(new Headers(), error, JSON_OPTIONS));
  response.end(encodeEnvelope(endStreamFlag, Buffer.from(end)));
}

async function answer(
  { authorize, bodies, takePlace }: ServerStreamOptions,
  { method, impl, serialization }: ServerStreamMethod,
  scope: Scope,
  call: Pick<Parameters<typeof createContext>[0], "request" | "span" | "signal" | "timeoutMs"> & {
    readonly endWithin: (timeoutMs: number) => void;
  },
  response: ServerResponse,
): Promise<void> {
  const { request, signal } = call;
  const authorization = await authorize(request.headers.authorization, scope);
  if (!authorization.ok) throw toConnectError(authorization.failure);
  call.endWithin(authorization.caller.until - Date.now());
  using _ = takePlace();
  const body = messageIn(await readBody(request, { maxBytes: MOST_BYTES, bodies }, signal));
  const isBinary = request.headers["content-type"]?.toLowerCase() === "application/connect+proto";
  demandMessage(body, !isBinary, method.input);
  const message = parse(serialization.getI(isBinary), body);
  const responseHeader = new Headers();
  const { principal } = authorization.caller;
  const context = createContext({ ...call, method, principal, responseHeader });
  const { serialize } = serialization.getO(isBinary);
  const outputs = impl(message, context)[Symbol.asyncIterator]();
  let isOver = false;
  try {
    for (;;) {
      const next = await abortable(outputs.next(), signal);
      isOver = next.done === true;
      if (isOver) return;
      const output = next.value as Message;
      const bytes = serialize(isMessage(output, method.output) ? output : create(method.output, output));
      if (!response.headersSent) {
        responseHeader.set("content-type", request.headers["content-type"] ?? "");
        response.writeHead(200, Object.fromEntries(responseHeader));
      }
      if (!response.write(encodeEnvelope(0, bytes))) await once(response, "drain", { signal });
    }
  } finally {
    // Not awaited: a handler that hangs would hold the answer.
    if (!isOver) void Promise.resolve(outputs.return?.()).catch(() => undefined);
  }
}

/** The one message in the body of a request. */
function messageIn(body: Uint8Array): Uint8Array {
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  if (
    body.byteLength >= HEAD_BYTES &&
    view.getUint8(0) === 0 &&
    view.getUint32(1) === body.byteLength - HEAD_BYTES
  )
    return body.subarray(HEAD_BYTES);
  throw toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_REQUEST",
    message:
      "The body must be one message in an envelope: a byte that is 0, its length in four bytes, and the message.",
  });
}

/** Before each message: its flags, and its length. */
const HEAD_BYTES = 5;
