import { type DescMethod, type DescService } from "@bufbuild/protobuf";
import {
  type ConnectRouter,
  createConnectRouter,
  type HandlerContext,
  type ServiceImpl,
} from "@connectrpc/connect";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";
import { UNSAFE_NODE } from "#runtime/versions/unsafe-node.ts";
import { type AnyCaller, type Authorize, callerKey, shareOf } from "../auth/auth.ts";
import { endsWithToken } from "../auth/call-watch.ts";
import { type BodyBudget, createBodyBudget } from "../http/body-budget.ts";
import { createCallDeadlines } from "./call-deadlines.ts";
import { COMPRESS_MIN_BYTES, COMPRESSIONS, rejectBrotli } from "./compressions.ts";
import { abortable, deadlineExceeded, type DeadlineLimits, MAX_TIMER_MS } from "../http/deadlines.ts";
import { type ErrorMapper } from "./error-mapper.ts";
import { JSON_OPTIONS } from "./errors.ts";
import { type ServerRequest, type ServerResponse } from "../http/exchange.ts";
import { checkQuery } from "./message-limits.ts";
import { parentOf, startRpcSpan } from "../http/request-span.ts";
import { type Admit } from "../tenants/limiter.ts";
import { hasTenantToken } from "../tenants/tokens.ts";
import { workKey } from "../tenants/work.ts";
import { type AdapterOptions, serveCall } from "./adapter.ts";
import { type Call, callKey, measureCall, methodName, onAbort, outcomeOf } from "./call.ts";
import { type Access, isOpenService, methodAccess, methodExceptions } from "../auth/scopes.ts";
import { createInterceptor } from "./interceptor.ts";
import { createRouteHandler, type MethodRoute } from "./method-route.ts";
import { rejectPreviewInUrl } from "./preview-in-url.ts";
import { createStreamRegistry } from "./streams.ts";
import { rejectsUnknownFields } from "./unknown-fields.ts";
import { type FastPath, canUseFastPath, serveFastPath, type UnaryMethod, unaryMethods } from "./fast-path.ts";

/** Options of {@link createRpc}. */
export interface RpcOptions {
  /** Registers the services. */
  readonly routes: (router: ConnectRouter) => void;
  /** Plain HTTP routes that call methods of those services. */
  readonly methodRoutes?: readonly MethodRoute[];
  readonly authorize: Authorize;
  /**
   * Runs for each authorised call before its body is read, except the short ones of a fast path. It throws to turn the call
   * away, and may abort it later. For a tenant or viewer, it returns the step to take once the request has arrived.
   */
  readonly onAuthorized?: (authorized: AuthorizedCall) => Admit | undefined;
  /** Runs for each call whose token lacks the method's scope, except the short ones of a fast path. */
  readonly onScopeMissing?: (method: DescMethod, principal: string) => void;
  /** Whether the server has no calls of the operator, for whom some streams are otherwise kept free. */
  readonly tenantsOnly?: boolean;
  readonly mapError: ErrorMapper;
  readonly telemetry: Telemetry;
  /** Creates the spans of calls. */
  readonly tracer?: Tracer | undefined;
  /** The services whose unary methods use the fast path. All other methods go through connect-node. */
  readonly fastPaths?: readonly FastPath[];
  /** The message size limit, before and after decompression. */
  readonly readLimitBytes: number;
  /**
   * The memory budget for bodies being read. Methods that need no token get a separate budget a tenth of its size, so
   * anonymous callers cannot starve authenticated ones. Tenants together get one a quarter of its size.
   */
  readonly bodies: BodyBudget;
  readonly deadlines: DeadlineLimits;
  /**
   * The limit on open streams. Methods that need no token get a separate limit of a tenth of it, so anonymous callers
   * cannot starve authenticated ones.
   */
  readonly maxStreams: number;
  /** Aborted with a SHUTTING_DOWN error when the server begins to stop, since streams do not end by themselves. */
  readonly streamsEnd: AbortSignal;
  /** Streaming methods that finish by themselves on `streamsEnd`. All other streams are aborted then. */
  readonly drains?: readonly DescMethod[];
  /** Aborted with a SHUTTING_DOWN error when all in-flight calls must end. */
  readonly shutdown: AbortSignal;
}

/** A call whose token has been accepted. */
export interface AuthorizedCall {
  readonly call: Call;
  readonly caller: AnyCaller;
  readonly method: DescMethod;
  readonly access: Access;
  /** Its Authorization header. */
  readonly header: string | null;
}

/** The RPC methods of the server. */
export interface Rpc {
  /** Serves the request if a method has its path, and returns whether one does. Never throws. */
  readonly serve: (request: ServerRequest, response: ServerResponse) => boolean;
  /** Every method that is served. */
  readonly methods: readonly DescMethod[];
  /** The number of open streams. */
  readonly streams: number;
}

/**
 * The message size limit for anonymous callers. They only send names, but 40 compressed bytes can expand to megabytes.
 */
const OPEN_MESSAGE_BYTES = 64 * 1024;
/** Enough for a subscription with a template and certificates. With all its calls open, one tenant holds about 20 MiB. */
const TENANT_MESSAGE_BYTES = 512 * 1024;
/** Four times what a request with the most ack ids has. Each one is decoded, checked, and perhaps copied for the audit log. */
const TENANT_MESSAGE_PARTS = 2_000;
/** With the default budget, a tenant can have about 4,000 unfinished requests. */
const TENANT_OVERHEAD_BYTES = 8 * 1024;

/**
 * Serves RPC methods over Connect, gRPC and gRPC-Web. For every method: the token is verified before the body is read,
 * the deadline holds even if the handler ignores it, messages and streams are limited, errors carry a reason, and calls
 * are measured.
 *
 * @throws AccessError if a method that is not open has no scope.
 */
export function createRpc(options: RpcOptions): Rpc {
  const { tenantsOnly = false } = options;
  const streams = {
    open: createStreamRegistry(Math.ceil(options.maxStreams / 10), tenantsOnly, options.streamsEnd),
    scoped: createStreamRegistry(options.maxStreams, tenantsOnly, options.streamsEnd),
  };

  const gate = async (context: HandlerContext): Promise<void> => {
    const { method, values, signal } = context;
    const call = values.get(callKey);
    if (call === undefined) throw new Error("The call did not come through serve()");
    call.signal = signal;
    onAbort(signal, () => {
      call.markEnded();
      call.reservation.release();
      measureCall(options, method, call, outcomeOf(call, signal));
    });
    try {
      const needed = access.get(method);
      if (needed === undefined) throw new Error("The method was registered after startup");
      const header = context.requestHeader.get("authorization");
      const authorizing = options.authorize(header, needed, exceptions.get(method), (principal) =>
        options.onScopeMissing?.(method, principal),
      );
      const caller = await abortable(authorizing, signal);
      values.set(callerKey, caller);
      // Some unsafe releases let a Brotli body run code (CVE-2026-111497), so only the operator's own callers may send one.
      if (UNSAFE_NODE && (needed === "open" || hasTenantToken(header))) rejectBrotli(context);
      rejectPreviewInUrl(context);
      if (endsWithToken(method)) endAtExpiry(call, caller, context);
      const admit =
        needed === "open"
          ? undefined
          : options.onAuthorized?.({ call, caller, method, access: needed, header });
      if (context.requestMethod === "GET") {
        const { readLimitBytes, maxParts } = optionsFor(needed, header);
        await checkQuery(context.url, method.input, readLimitBytes, call.reservation.reserve, maxParts);
      }
      const addStream = (): void => {
        if (method.methodKind === "unary") return;
        const drains = options.drains?.includes(method) === true;
        (needed === "open" ? streams.open : streams.scoped).add(call, shareOf(caller), drains);
      };
      if (admit === undefined) addStream();
      else
        call.admit = async () => {
          const served = new AbortController();
          onAbort(signal, () => served.abort(signal.reason));
          values.set(workKey, await admit(served.signal));
          addStream();
          return { [Symbol.dispose]: () => served.abort() };
        };
    } catch (error) {
      throw options.mapError(error, methodName(method));
    }
  };

  const router = createConnectRouter({
    acceptCompression: COMPRESSIONS,
    compressMinBytes: COMPRESS_MIN_BYTES,
    readMaxBytes: options.readLimitBytes,
    jsonOptions: JSON_OPTIONS,
    // Each unknown field costs an allocation, so only the services that reject them read them.
    binaryOptions: { readUnknownFields: false },
    shutdownSignal: options.shutdown,
    requestGate: gate,
    interceptors: [createInterceptor(options.mapError)],
  });
  const fastMethods = new Map<DescMethod, UnaryMethod>();
  const onService = <S extends DescService>(service: S, implementation: Partial<ServiceImpl<S>>): void => {
    const fastPath = options.fastPaths?.find((each) => each.service === service);
    if (fastPath === undefined) return;
    const methods = unaryMethods(service, implementation, {
      ...fastPath,
      readLimitBytes: options.readLimitBytes,
    });
    for (const each of methods) fastMethods.set(each.method, each);
  };
  options.routes(observeServices(router, onService));
  const access = methodAccess(router.handlers.map(({ method }) => method));
  const exceptions = methodExceptions([...access.keys()]);
  const openOptions = {
    ...options,
    readLimitBytes: OPEN_MESSAGE_BYTES,
    bodies: createBodyBudget(Math.ceil(options.bodies.limitBytes / 10)),
  };
  const tenantOptions = {
    ...options,
    readLimitBytes: TENANT_MESSAGE_BYTES,
    maxBodyBytes: TENANT_MESSAGE_BYTES,
    maxParts: TENANT_MESSAGE_PARTS,
    overheadBytes: TENANT_OVERHEAD_BYTES,
    bodies: createBodyBudget(Math.ceil(options.bodies.limitBytes / 4)),
  };
  const optionsFor = (needed: Access | undefined, header: string | null | undefined): AdapterOptions =>
    needed === "open" ? openOptions : hasTenantToken(header) ? tenantOptions : options;
  const unaryOptions = { ...options, exceptions, withDeadline: createCallDeadlines(options.shutdown) };
  const routeHandlers = (options.methodRoutes ?? []).map((route) =>
    createRouteHandler(route, { ...options, gate }),
  );
  const handlers = new Map(
    [...router.handlers, ...routeHandlers].map((handler) => [handler.requestPath, handler]),
  );

  return {
    serve(request, response) {
      const handler = handlers.get((request.url ?? "").split("?", 1)[0] ?? "");
      if (handler === undefined) return false;
      const { method } = handler;
      const needed = access.get(method);
      const span =
        options.tracer !== undefined && isTraced(needed, request)
          ? startRpcSpan(options.tracer, methodName(method), request)
          : undefined;
      const fastMethod = fastMethods.get(method);
      if (fastMethod !== undefined && needed !== undefined && needed !== "open" && canUseFastPath(request)) {
        void serveFastPath(unaryOptions, fastMethod, needed, span, request, response);
      } else
        void serveCall(optionsFor(needed, request.headers.authorization), handler, request, response, span);
      return true;
    },
    methods: [...access.keys()],
    get streams() {
      return streams.open.size + streams.scoped.size;
    },
  };
}

/** The error is DEADLINE_EXCEEDED, because every client retries that, with a new token if it can get one. */
function endAtExpiry(call: Call, { expiresAt }: AnyCaller, context: HandlerContext): void {
  const leftMs = Math.max(0, expiresAt - Date.now());
  if (leftMs > (context.timeoutMs() ?? MAX_TIMER_MS)) return;
  const timer = setTimeout(() => call.abort(deadlineExceeded()), leftMs);
  onAbort(call.signal, () => clearTimeout(timer));
}

/** Wraps a router to report every registered service, and to set how each service reads its messages. */
function observeServices(
  router: ConnectRouter,
  onService: <S extends DescService>(service: S, implementation: Partial<ServiceImpl<S>>) => void,
): ConnectRouter {
  return {
    handlers: router.handlers,
    rpc(...args) {
      router.rpc(...args);
      return this;
    },
    service(service, implementation, own) {
      onService(service, implementation);
      router.service(service, implementation, {
        ...own,
        ...(isOpenService(service.typeName) && { readMaxBytes: OPEN_MESSAGE_BYTES }),
        ...(service.methods.some(rejectsUnknownFields) && { binaryOptions: { readUnknownFields: true } }),
      });
      return this;
    },
  };
}

/** A consumer calls all the time, even when it has no work, so its calls continue a trace but never start one. */
function isTraced(needed: Access | undefined, request: ServerRequest): boolean {
  return needed === "deliveries.pull" ? parentOf(request).traceParent !== undefined : needed !== "open";
}
