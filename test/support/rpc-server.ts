import { type ConnectRouter } from "@connectrpc/connect";
import { SignJWT } from "jose";
import { DEFAULT_SCOPE_CLAIMS } from "#core/scope-claims.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { type LogFields, type Logger } from "#runtime/log.ts";
import { createTelemetry, type Telemetry } from "#runtime/telemetry.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";
import { createAuthorize } from "../../server/auth/auth.ts";
import { createJwtAuthenticate } from "../../server/auth/jwt.ts";
import { type BodyBudget, createBodyBudget } from "../../server/http/body-budget.ts";
import { createCors } from "../../server/http/cors.ts";
import { type DeadlineLimits } from "../../server/http/deadlines.ts";
import { createDispatch } from "../../server/http/dispatch.ts";
import { createErrorMapper } from "../../server/rpc/error-mapper.ts";
import { createHttpRoutes, type HttpRoute } from "../../server/http/http-routes.ts";
import { createTokenKeys } from "../../server/auth/token-keys.ts";
import { listen, type ListenerOptions } from "../../server/http/listener.ts";
import { createRpc, type Rpc } from "../../server/rpc/rpc.ts";
import { silentLogger } from "./logger.ts";

/** What the test server serves, and overrides of its defaults. */
export interface RpcServerOptions {
  readonly routes?: (router: ConnectRouter) => void;
  readonly httpRoutes?: readonly HttpRoute[];
  readonly corsOrigins?: readonly string[];
  readonly readLimitBytes?: number;
  readonly bodyMemoryBytes?: number;
  readonly deadlines?: Partial<DeadlineLimits>;
  readonly maxStreams?: number;
  readonly httpTimeoutMs?: number;
  readonly listener?: Partial<ListenerOptions>;
  readonly tracer?: Tracer | undefined;
}

/** An in-process server, assembled like the real one, with the test's own services. */
export interface RpcServer extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  readonly rpc: Rpc;
  readonly bodies: BodyBudget;
  readonly telemetry: Telemetry;
  /** The log fields of unexpected errors. */
  readonly errors: readonly (LogFields | undefined)[];
  readonly streamsEnd: AbortController;
  readonly shutdown: AbortController;
}

const SECRET = "a secret of the tests, sixty-four bytes long, and of no other use";
/** Longer than any test, so that a test cannot pass because a timeout has cleaned up. A test of a timeout sets its own. */
const TIMEOUT_MS = 300_000;

/** A token with these scopes. It is valid for an hour unless `claims` has an `exp`. */
export async function createToken(scope: string, claims: Record<string, unknown> = {}): Promise<string> {
  return new SignJWT({ sub: "alice", scope, ...claims })
    .setProtectedHeader({ alg: "HS256" })
    .setExpirationTime((claims["exp"] as number | undefined) ?? "1h")
    .sign(Buffer.from(SECRET));
}

/** Starts the server on a free port. */
export async function startRpcServer(options: RpcServerOptions): Promise<RpcServer> {
  const errors: (LogFields | undefined)[] = [];
  const log: Logger = { ...silentLogger, error: (_, fields) => void errors.push(fields) };
  const telemetry = createTelemetry(log);
  const streamsEnd = new AbortController();
  const shutdown = new AbortController();
  const readLimitBytes = options.readLimitBytes ?? 1024 * 1024;
  const bodies = createBodyBudget(options.bodyMemoryBytes ?? 256 * 1024 * 1024);
  const shared = {
    authorize: createAuthorize(
      createJwtAuthenticate({
        algorithm: "HS256",
        keys: createTokenKeys({ source: { kind: "secret", secret: SECRET }, algorithm: "HS256", log }),
        issuer: undefined,
        audiences: undefined,
        scopeClaims: DEFAULT_SCOPE_CLAIMS,
        leewayMs: 30_000,
      }),
    ),
    mapError: createErrorMapper(log, readLimitBytes),
    bodies,
    telemetry,
    tracer: options.tracer,
    shutdown: shutdown.signal,
  };
  const rpc = createRpc({
    ...shared,
    routes: options.routes ?? (() => undefined),
    fastPaths: [{ service: IngestService }],
    readLimitBytes,
    deadlines: { defaultMs: TIMEOUT_MS, maxMs: TIMEOUT_MS, maxStreamMs: TIMEOUT_MS, ...options.deadlines },
    maxStreams: options.maxStreams ?? 100,
    streamsEnd: streamsEnd.signal,
  });
  const httpRoutes = createHttpRoutes({
    ...shared,
    routes: options.httpRoutes ?? [],
    timeoutMs: options.httpTimeoutMs ?? TIMEOUT_MS,
  });
  const listener = await listen(
    {
      host: "127.0.0.1",
      port: 0,
      tls: undefined,
      maxConnections: 1_000,
      maxHeaderBytes: 64 * 1024,
      headerTimeoutMs: TIMEOUT_MS,
      requestTimeoutMs: TIMEOUT_MS,
      log,
      ...options.listener,
    },
    createDispatch(createCors(options.corsOrigins ?? []), httpRoutes, rpc),
  );
  const scheme = options.listener?.tls === undefined ? "http" : "https";
  return {
    url: `${scheme}://127.0.0.1:${String(listener.port)}`,
    port: listener.port,
    rpc,
    bodies,
    telemetry,
    errors,
    streamsEnd,
    shutdown,
    async [Symbol.asyncDispose]() {
      await listener.close(0);
      await telemetry[Symbol.asyncDispose]();
    },
  };
}
