import { type DescMethod, type DescService } from "@bufbuild/protobuf";
import {
  Code,
  type ConnectRouter,
  createConnectRouter,
  type HandlerContext,
  type Interceptor,
  type ServiceImpl,
} from "@connectrpc/connect";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type Tracer } from "#runtime/tracing.ts";
import { type Authorize, principalKey } from "../auth/auth.ts";
import { type BodyBudget, createBodyBudget } from "../http/body-budget.ts";
import { createCallDeadlines } from "./call-deadlines.ts";
import { COMPRESSIONS } from "./compressions.ts";
import { abortable, abortableItems, causeOf, deadlineAt, type DeadlineLimits } from "../http/deadlines.ts";
import { asInputFault, type ErrorFunnel } from "./error-funnel.ts";
import { JSON_OPTIONS, toConnectError } from "./errors.ts";
import { type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { boundQuery } from "./message-bound.ts";
import { startRpcSpan } from "../http/request-span.ts";
import { serveCall } from "./adapter.ts";
import { callKey, measureCall, methodName, onAbort, outcomeOf } from "./call.ts";
import { isOpenService, methodAccess } from "../auth/scopes.ts";
import { isPlainStream, serverStreamMethods, type ServerStreamMethod, serveStream } from "./server-stream.ts";
import { type FromBytes, isPlainUnary, serveUnary, type UnaryMethod, unaryMethods } from "./unary.ts";

/** What all RPC methods share. */
export interface RpcOptions {
  /** Registers the services. */
  readonly routes: (router: ConnectRouter) => void;
  readonly authorize: Authorize;
  readonly funnel: ErrorFunnel;
  readonly telemetry: Telemetry;
  /** Makes a span for every call of a method that is not open. */
  readonly tracer?: Tracer | undefined;
  /** What answers plain unary calls from the bytes of their messages, where it can. */
  readonly fromBytes?: ReadonlyMap<DescMethod, FromBytes>;
  /** The largest message that is read, before and after decompression. */
  readonly readLimitBytes: number;
  /**
   * What bodies may hold while they are read. Those of methods that need no token have a tenth of it for themselves, so
   * that strangers never take the room of those who have one.
   */
  readonly bodies: BodyBudget;
  readonly deadlines: DeadlineLimits;
  /**
   * How many streams may be open at once. Those of methods that need no token have a tenth of them, so that strangers
   * never take the streams of those who have one.
   */
  readonly maxStreams: number;
  /** Raised, with an error of toConnectError's, when the server begins to stop: streams would not end by themselves. */
  readonly streamsEnd: AbortSignal;
  /** Streaming methods that end in good order by themselves when streamsEnd is raised; any other is ended then. */
  readonly drains?: readonly DescMethod[];
  /** Raised, with an error of toConnectError's, when everything in flight must end. */
  readonly shutdown: AbortSignal;
}

/** The RPC methods of the server. */
export interface Rpc {
  /** Serves the request if its path is a method's, and says whether it is. Never throws. */
  readonly serve: (request: ServerRequest, response: ServerResponse) => boolean;
  /** Streams that are open. */
  readonly streams: number;
}

/** What a message may have whose sender nobody knows: names of services and symbols, which forty bytes could inflate to megabytes. */
const OPEN_MESSAGE_BYTES = 64 * 1024;

/**
 * Serves RPC methods in Connect, gRPC and gRPC-Web, with what holds for every one of them: the token is verified before
 * the body is read; every call has a deadline that holds whatever its handler does; messages and streams are bounded;
 * every error says its reason; every call is measured.
 *
 * @throws AccessError where a method has no scope and is not open by name.
 */
export function createRpc(options: RpcOptions): Rpc {
  const streams = {
    open: { count: 0, limit: Math.ceil(options.maxStreams / 10) },
    scoped: { count: 0, limit: options.maxStreams },
  };

  const gate = async (context: HandlerContext): Promise<void> => {
    const { method, values, signal } = context;
    const call = values.get(callKey);
    if (call === undefined) throw new Error("A call came by another way than serve()");
    call.signal = signal;
    onAbort(signal, () => {
      call.over();
      call.held.release();
      measureCall(options, method, call, outcomeOf(call, signal));
    });
    try {
      const needed = access.get(method);
      if (needed === undefined) throw new Error("A method was added after the boot");
      if (needed !== "open") {
        const header = context.requestHeader.get("authorization");
        const authorization = await abortable(options.authorize(header, needed), signal);
        if (!authorization.ok) throw toConnectError(authorization.failure);
        values.set(principalKey, authorization.caller.principal);
        call.until = authorization.caller.until;
      }
      if (context.requestMethod === "GET") {
        const { readLimitBytes } = needed === "open" ? openOptions : options;
        await boundQuery(context.url, method.input, readLimitBytes, call.held.hold);
      }
      if (method.methodKind === "unary") return;
      const place = takePlace(needed === "open" ? streams.open : streams.scoped);
      onAbort(signal, () => place[Symbol.dispose]());
    } catch (error) {
      throw options.funnel(error, methodName(method));
    }
  };

  const router = createConnectRouter({
    acceptCompression: COMPRESSIONS,
    readMaxBytes: options.readLimitBytes,
    jsonOptions: JSON_OPTIONS,
    // Nobody reads them here, and each would cost an object.
    binaryOptions: { readUnknownFields: false },
    shutdownSignal: options.shutdown,
    requestGate: gate,
    interceptors: [guard(options)],
  });
  const unary = new Map<DescMethod, UnaryMethod>();
  const streaming = new Map<DescMethod, ServerStreamMethod>();
  const note = <S extends DescService>(service: S, implementation: Partial<ServiceImpl<S>>): void => {
    for (const each of unaryMethods(service, implementation, options)) unary.set(each.method, each);
    for (const each of serverStreamMethods(service, implementation)) streaming.set(each.method, each);
  };
  options.routes(noting(router, note));
  const access = methodAccess(router.handlers.map(({ method }) => method));
  const openOptions = {
    ...options,
    readLimitBytes: OPEN_MESSAGE_BYTES,
    bodies: createBodyBudget(Math.ceil(options.bodies.limitBytes / 10)),
  };
  const unaryOptions = { ...options, withDeadline: createCallDeadlines(options.shutdown) };
  const streamOptions = {
    ...options,
    withDeadline: createCallDeadlines(options.streamsEnd),
    takePlace: () => takePlace(streams.scoped),
  };
  const handlers = new Map(router.handlers.map((handler) => [handler.requestPath, handler]));

  return {
    serve(request, response) {
      const handler = handlers.get((request.url ?? "").split("?", 1)[0] ?? "");
      if (handler === undefined) return false;
      const { method } = handler;
      const span =
        options.tracer === undefined || access.get(method) === "open"
          ? undefined
          : startRpcSpan(options.tracer, methodName(method), request);
      const needed = access.get(method);
      const hasScope = needed !== undefined && needed !== "open";
      const [plain, stream] = [unary.get(method), streaming.get(method)];
      if (hasScope && plain !== undefined && isPlainUnary(request)) {
        void serveUnary(unaryOptions, plain, needed, span, request, response);
      } else if (hasScope && stream !== undefined && isPlainStream(request)) {
        void serveStream(streamOptions, stream, needed, span, request, response);
      } else void serveCall(needed === "open" ? openOptions : options, handler, request, response, span);
      return true;
    },
    get streams() {
      return streams.open.count + streams.scoped.count;
    },
  };
}

/** How many streams there are, and may be. */
interface Places {
  count: number;
  readonly limit: number;
}

function takePlace(places: Places): Disposable {
  if (places.count >= places.limit) throw streamCapacity(places.limit);
  places.count += 1;
  return { [Symbol.dispose]: () => void (places.count -= 1) };
}

/** A router that also tells of every service that it is given, and bounds the messages of the open ones. */
function noting(
  router: ConnectRouter,
  note: <S extends DescService>(service: S, implementation: Partial<ServiceImpl<S>>) => void,
): ConnectRouter {
  return {
    handlers: router.handlers,
    rpc(...args) {
      router.rpc(...args);
      return this;
    },
    service(service, implementation, own) {
      note(service, implementation);
      const isOpen = isOpenService(service.typeName);
      router.service(service, implementation, isOpen ? { ...own, readMaxBytes: OPEN_MESSAGE_BYTES } : own);
      return this;
    },
  };
}

function streamCapacity(limit: number): Error {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: `All ${String(limit)} streams that such calls may have on this server are in use. Try again, or close one.`,
    metadata: { limit: String(limit), setting: "WEIR_MAX_STREAMS" },
    retryAfterMs: 1_000,
  });
}

/** Holds the deadline whatever the handler does, ends streams when the server stops, and sends errors through the funnel. */
function guard({ funnel, streamsEnd, drains = [] }: RpcOptions): Interceptor {
  return (next) => async (request) => {
    const call = request.contextValues.get(callKey);
    const ends = [request.signal];
    if (request.method.methodKind !== "unary") {
      if (!drains.includes(request.method)) ends.push(streamsEnd);
      if (call !== undefined) ends.push(deadlineAt(call.until, request.signal));
    }
    const signal = ends.length === 1 ? request.signal : AbortSignal.any(ends);
    const toError = (error: unknown): Error => funnel(causeOf(error, signal), methodName(request.method));
    async function* messages<T>(source: AsyncIterable<T>): AsyncGenerator<T> {
      try {
        yield* abortableItems(source, signal);
      } catch (error) {
        throw toError(error);
      }
    }
    if (call !== undefined) {
      call.read = true;
      if (request.method.methodKind === "unary") call.held.release();
    }
    const inner = request.stream ? { ...request, message: inputs(request.message) } : request;
    try {
      const response = await abortable(next(inner), signal);
      return response.stream ? { ...response, message: messages(response.message) } : response;
    } catch (error) {
      throw toError(error);
    }
  };
}

/** The messages of a streaming request, which are read while its handler runs. */
async function* inputs<T>(messages: AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    throw asInputFault(error);
  }
}
