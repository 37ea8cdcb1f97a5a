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
import { type Authorize, principalKey } from "../auth/auth.ts";
import { type BodyBudget } from "../http/body-budget.ts";
import { type WithDeadline } from "./call-deadlines.ts";
import { COMPRESSIONS } from "./compressions.ts";
import { asInputError } from "./error-mapper.ts";
import { toHttpResponse, JSON_OPTIONS, toConnectError } from "./errors.ts";
import { type HttpResponse, type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { writeResponse } from "../http/response.ts";
import { checkMessage } from "./message-limits.ts";
import { setTraceHeaders } from "./adapter.ts";
import { readBody } from "../http/request-body.ts";
import { type RequestSpan } from "../http/request-span.ts";
import { type MeasureOptions, measureCall, methodName } from "./call.ts";
import { type Scope } from "../auth/scopes.ts";

// A plain unary call of the Connect protocol is a POST that is answered with a message, or with an error in JSON, as an HTTP
// route is. The RPC library serves it by Headers, URLs, async iterators, and abort signals that are all raised at its end.
// Measured for a CreateEvent whose log acknowledges at once, medians of 5 rounds in turn on a busy machine: 375 µs of CPU by
// the library and 140 here; a bare echo by the library takes 161. Whatever is not plain, and every other protocol, stays
// the library's, which answers the same (test/server/rpc/fast-path.unit.test.ts).

/** Larger ones are the library's, with the bound of their parts (message-bound.ts). */
const MAX_BODY_BYTES = 256 * 1024;
/** From what size on an answer is compressed, as the library does it. */
const COMPRESS_BYTES = 1024;

/** What calls need of what all RPC methods share. */
export interface UnaryOptions extends MeasureOptions {
  readonly authorize: Authorize;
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

/** Answers a call from the bytes of its protobuf message, as its method would; undefined leaves the call to that. */
export type FromBytes = (body: Uint8Array, context: HandlerContext) => Promise<Message> | undefined;

/** A unary method, as it is served here. */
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

/** Whether the request is a plain unary call: Connect's protocol, and a body that is not compressed and not known to be large. */
export function canUseFastPath({ method, headers }: ServerRequest): boolean {
  return (
    method === "POST" &&
    contentTypeUnaryRegExp.test(headers["content-type"] ?? "") &&
    headers["content-encoding"] === undefined &&
    Number(headers["content-length"] ?? 0) <= MAX_BODY_BYTES &&
    HOST.test(hostOf(headers)) &&
    /^[1-9]\d{0,9}$/.test(String(headers["connect-timeout-ms"] ?? "1"))
  );
}

/** Serves a plain unary call. Never rejects. */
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
  { authorize, readLimitBytes, bodies }: UnaryOptions,
  { method, impl, fromBytes, serialization }: UnaryMethod,
  scope: Scope,
  call: Pick<ContextParts, "request" | "span" | "signal" | "timeoutMs">,
): Promise<HttpResponse> {
  const { request, signal } = call;
  const authorization = await authorize(request.headers.authorization, scope);
  if (!authorization.ok) throw toConnectError(authorization.failure);
  const body = await readBody(request, { maxBytes: readLimitBytes, bodies }, signal);
  const isBinary = request.headers["content-type"]?.toLowerCase() === "application/proto";
  checkMessage(body, !isBinary, method.input);
  const context = createContext({ ...call, method, principal: authorization.caller.principal });
  const direct = isBinary ? fromBytes?.(body, context) : undefined;
  const output = (await (direct ?? impl(parse(serialization.getI(isBinary), body), context))) as Message;
  const reply = isMessage(output, method.output) ? output : create(method.output, output);
  return await compressed(
    serialization.getO(isBinary).serialize(reply),
    { "content-type": isBinary ? "application/proto" : "application/json" },
    request,
  );
}

/** The message of a request. Throws a ConnectError where it is none. */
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
  if (body.byteLength < COMPRESS_BYTES || accepted === undefined) return plain;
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
  readonly principal: string;
}

/** What a handler is given. Headers and the URL are made where they are asked for. */
function createContext({
  method,
  request,
  span,
  signal,
  timeoutMs,
  principal,
}: ContextParts): HandlerContext {
  const until = performance.now() + timeoutMs;
  let requestHeader: Headers | undefined;
  return {
    method,
    service: method.parent,
    signal,
    timeoutMs: () => until - performance.now(),
    requestMethod: "POST",
    protocolName: "connect",
    values: createContextValues().set(principalKey, principal),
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
