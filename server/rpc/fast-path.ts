import {
  create,
  type DescMethod,
  type DescMethodUnary,
  type DescService,
  isMessage,
  type Message,
} from "@bufbuild/protobuf";
import {
  createContextValues,
  createServiceImplSpec,
  type HandlerContext,
  type MethodImplSpec,
  type ServiceImpl,
} from "@connectrpc/connect";
import { compressionNegotiate, createMethodSerializationLookup } from "@connectrpc/connect/protocol";
import { codeToHttpStatus, contentTypeUnaryRegExp } from "@connectrpc/connect/protocol-connect";
import { type Authorize, type Caller, callerKey, denyViewer } from "../auth/auth.ts";
import { type BodyBudget } from "../http/body-budget.ts";
import { type WithDeadline } from "./call-deadlines.ts";
import { COMPRESS_MIN_BYTES, COMPRESSIONS } from "./compressions.ts";
import { asInputError } from "./error-mapper.ts";
import { toHttpResponse, JSON_OPTIONS } from "./errors.ts";
import { PREVIEW_IN_URL } from "./preview-in-url.ts";
import { type HttpResponse, type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { writeResponse } from "../http/response.ts";
import { checkMessage } from "./message-limits.ts";
import { setTraceHeaders } from "./adapter.ts";
import { readBody } from "../http/request-body.ts";
import { type RequestSpan } from "../http/request-span.ts";
import { type MeasureOptions, measureCall, methodName } from "./call.ts";
import { type Exceptions, type Scope } from "../auth/scopes.ts";

// The fast path for ingest. A simple unary Connect call is just a POST with a message or a JSON error as its response.
// connect-node spends more CPU on such a call (Headers, URLs, async iterators, abort signals) than ingest itself does;
// see docs/internals/decisions/ingest-speed.md. All other calls go through connect-node, and
// test/server/rpc/fast-path.unit.test.ts checks that both respond alike.

/** Requests that declare a larger body go through connect-node. */
const MAX_BODY_BYTES = 256 * 1024;

/** Options of {@link serveFastPath}. */
export interface UnaryOptions extends MeasureOptions {
  readonly authorize: Authorize;
  readonly exceptions: ReadonlyMap<DescMethod, Exceptions>;
  readonly withDeadline: WithDeadline;
  readonly readLimitBytes: number;
  readonly bodies: BodyBudget;
  readonly deadlines: { readonly defaultMs: number; readonly maxMs: number };
}

/** Opts a service into the fast path. Its unary handlers must not set response headers or trailers. */
export interface FastPath {
  readonly service: DescService;
  /** By method: a shortcut that is tried before the message is parsed. */
  readonly fromBytes?: ReadonlyMap<DescMethod, FromBytes>;
}

/**
 * Handles a call straight from its protobuf bytes, exactly as the method's handler would. Returns undefined to leave it
 * to that handler.
 */
export type FromBytes = (body: Uint8Array, context: HandlerContext) => Promise<Message> | undefined;

/** A unary method on the fast path. */
export interface UnaryMethod {
  readonly method: DescMethodUnary;
  readonly impl: (message: Message, context: HandlerContext) => unknown;
  readonly fromBytes: FromBytes | undefined;
  readonly serialization: ReturnType<typeof createMethodSerializationLookup>;
}

/** The unary methods of a service. */
export function unaryMethods<S extends DescService>(
  service: S,
  implementation: Partial<ServiceImpl<S>>,
  { readLimitBytes, fromBytes }: Pick<UnaryOptions, "readLimitBytes"> & Pick<FastPath, "fromBytes">,
): UnaryMethod[] {
  const specs: MethodImplSpec[] = Object.values(createServiceImplSpec(service, implementation).methods);
  return specs.flatMap((spec): UnaryMethod[] => {
    if (spec.kind !== "unary") return [];
    const limits = { readMaxBytes: readLimitBytes, writeMaxBytes: 0xffff_ffff };
    const serialization = createMethodSerializationLookup(
      spec.method,
      { readUnknownFields: false },
      JSON_OPTIONS,
      limits,
    );
    const { method } = spec;
    const impl = spec.impl as UnaryMethod["impl"];
    return [{ method, impl, fromBytes: fromBytes?.get(method), serialization }];
  });
}

/** Whether the request is a unary Connect POST with an uncompressed, small body, and a valid URL, host and timeout. */
export function canUseFastPath({ method, url = "", headers }: ServerRequest): boolean {
  return (
    method === "POST" &&
    !PREVIEW_IN_URL.test(url) &&
    contentTypeUnaryRegExp.test(headers["content-type"] ?? "") &&
    headers["content-encoding"] === undefined &&
    Number(headers["content-length"] ?? 0) <= MAX_BODY_BYTES &&
    HOST.test(hostOf(headers)) &&
    /^[1-9]\d{0,9}$/.test(String(headers["connect-timeout-ms"] ?? "1"))
  );
}

/** Serves a request for which {@link canUseFastPath} is true. Never rejects. */
export async function serveFastPath(
  options: UnaryOptions,
  unary: UnaryMethod,
  scope: Scope,
  span: RequestSpan | undefined,
  request: ServerRequest,
  response: ServerResponse,
): Promise<void> {
  const startedAt = performance.now();
  const { deadlines, mapError } = options;
  const { method } = unary;
  const requested = request.headers["connect-timeout-ms"];
  const timeoutMs = Math.min(
    requested === undefined ? deadlines.defaultMs : Number(requested),
    deadlines.maxMs,
  );
  let result: HttpResponse;
  let outcome: unknown;
  try {
    result = await options.withDeadline(timeoutMs, response, (signal) =>
      call(options, unary, scope, { request, span, signal, timeoutMs }),
    );
  } catch (caught) {
    const error = mapError(caught, methodName(method));
    outcome = error;
    result = { ...toHttpResponse(error), status: codeToHttpStatus(error.code) };
  }
  measureCall(options, method, { startedAt, span }, outcome);
  await writeResponse(result, request, response);
}

const HOST = /^[\w.:[\]-]+$/;

function hostOf(headers: ServerRequest["headers"]): string {
  return headers.host ?? String(headers[":authority"] ?? "");
}

async function call(
  { authorize, exceptions, readLimitBytes, bodies }: UnaryOptions,
  { method, impl, fromBytes, serialization }: UnaryMethod,
  scope: Scope,
  call: Pick<ContextParts, "request" | "span" | "signal" | "timeoutMs">,
): Promise<HttpResponse> {
  const { request, signal } = call;
  // The other exceptions do not apply, because this path does not limit tenants or watch keys.
  const narrowScope = exceptions.get(method)?.narrowScope ?? false;
  const caller = denyViewer(await authorize(request.headers.authorization, scope, { narrowScope }));
  const body = await readBody(request, { maxBytes: readLimitBytes, bodies }, signal);
  const isBinary = request.headers["content-type"]?.toLowerCase() === "application/proto";
  checkMessage(body, !isBinary, method.input);
  const context = createContext({ ...call, method, caller });
  const direct = isBinary ? fromBytes?.(body, context) : undefined;
  const output = (await (direct ?? impl(parse(serialization.getI(isBinary), body), context))) as Message;
  const reply = isMessage(output, method.output) ? output : create(method.output, output);
  return await compressed(
    serialization.getO(isBinary).serialize(reply),
    { "content-type": isBinary ? "application/proto" : "application/json" },
    request,
  );
}

/** Parses the request message. Throws a ConnectError if it is invalid. */
function parse({ parse }: ReturnType<UnaryMethod["serialization"]["getI"]>, body: Uint8Array): Message {
  try {
    return parse(body);
  } catch (error) {
    throw asInputError(error);
  }
}

async function compressed(
  body: Uint8Array,
  headers: Readonly<Record<string, string>>,
  { headers: { "accept-encoding": accepted } }: ServerRequest,
): Promise<HttpResponse> {
  const plain = { status: 200, headers, body };
  if (body.byteLength < COMPRESS_MIN_BYTES || accepted === undefined) return plain;
  const { response } = compressionNegotiate(COMPRESSIONS, null, String(accepted), "accept-encoding");
  if (response === null) return plain;
  const bytes = await response.compress(body);
  return { status: 200, headers: { ...headers, "content-encoding": response.name }, body: bytes };
}

interface ContextParts {
  readonly method: DescMethod;
  readonly request: ServerRequest;
  readonly span: RequestSpan | undefined;
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly caller: Caller;
}

/** Creates the handler's context. The headers and the URL are built lazily. */
function createContext({ method, request, span, signal, timeoutMs, caller }: ContextParts): HandlerContext {
  const until = performance.now() + timeoutMs;
  let requestHeader: Headers | undefined;
  return {
    method,
    service: method.parent,
    signal,
    timeoutMs: () => until - performance.now(),
    requestMethod: "POST",
    protocolName: "connect",
    values: createContextValues().set(callerKey, caller),
    get url() {
      const scheme = "encrypted" in request.socket ? "https" : "http";
      return `${scheme}://${hostOf(request.headers)}${request.url ?? ""}`;
    },
    get requestHeader() {
      return (requestHeader ??= headersOf(request, span));
    },
    get responseHeader(): never {
      throw new Error("The fast path does not support response headers.");
    },
    get responseTrailer(): never {
      throw new Error("The fast path does not support response trailers.");
    },
  };
}

function headersOf(request: ServerRequest, span: RequestSpan | undefined): Headers {
  const headers = new Headers();
  for (const [name, value] of Object.entries(request.headers)) {
    if (value !== undefined && !name.startsWith(":")) headers.set(name, String(value));
  }
  if (span !== undefined) setTraceHeaders(span.context, headers);
  return headers;
}
