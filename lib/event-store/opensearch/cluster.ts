import type * as Library from "@opensearch-project/opensearch";

import { withPublicText } from "#core/public-text.ts";
import { StoreTimeoutError } from "#core/store/store.ts";
import { isUntrustedCertificate } from "#core/tls.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { ClusterUnavailableError, type Failure, toError } from "./errors.ts";

/** A request to the REST API. */
export interface Request {
  readonly method: "GET" | "POST" | "PUT" | "DELETE";
  readonly path: string;
  readonly query?: Readonly<Record<string, string | number | boolean>>;
  /** Sent as JSON. Write a bigint as a string, which OpenSearch reads exactly. */
  readonly body?: object;
  /** Sent instead of `body`: lines of JSON, each ending in a line break. */
  readonly lines?: string;
  /**
   * The deadline for the whole response. With several nodes it is twice as long, so that a request can leave a silent node
   * for another. Default: 30 s.
   */
  readonly timeoutMs?: number | undefined;
  /** If no response begins in time, a search is too slow. Any other request then finds the cluster unavailable. */
  readonly isSearch?: boolean;
}

/** What a connection knows about the refreshes of a list of indices. */
interface Refreshes {
  /** The versions of the indices that a caller last asked for. */
  wanted?: string;
  /** The last one that began, with the versions that it covers. Later callers may rely on it until `sharedUntil`. */
  last?: { readonly versions: string | undefined; readonly done: Promise<void>; sharedUntil: number };
  /** Resolves when the next one may begin. */
  rested: Promise<void>;
  /** Everyone who arrives before it begins shares it. */
  next?: Promise<void> | undefined;
}

/** A connection to an OpenSearch cluster. */
export interface Cluster extends AsyncDisposable {
  readonly config: OpenSearchConfig;
  /** By list of indices. All reads through this connection share them: see `refreshCommitted`. */
  readonly refreshes: Map<string, Refreshes>;
  /** For each index, the version that its last refresh covered. */
  readonly searchable: Map<string, string>;
  /**
   * Returns the response's body. The caller must check it for the failures of single shards and documents.
   *
   * @throws the signal's reason, StoreTimeoutError for a slow search, or an error of {@link toError}.
   */
  request<Body>(request: Request, signal?: AbortSignal): Promise<Body>;
}

const DEFAULT_TIMEOUT_MS = 30_000;
/** Idle connections can all go silent together, as after a failover. They must be closed by the time that a request is retried. */
const IDLE_MS = 4_000;

/** How far a request has come. */
interface Progress {
  hasHeaders: boolean;
}

/** Creates a client that connects lazily. The library is loaded only here, so other installations do not pay for it. */
export async function openCluster(config: OpenSearchConfig): Promise<Cluster> {
  const { Client, errors } = await import("@opensearch-project/opensearch");
  const client = new Client({
    nodes: [...config.urls],
    // Each node is tried once. Every request of Weir is safe to repeat.
    maxRetries: config.urls.length - 1,
    // The library passes these on to Node.js, although its types lack this one.
    agent: { timeout: IDLE_MS } as object,
    ...(config.ca !== undefined && { ssl: { ca: config.ca } }),
    ...(await loginOf(config)),
  });

  client.on("request", (_, { meta }) => ((meta.context as Progress).hasHeaders = false));
  // The library's types lack this event.
  client.on("deserialization" as "response", (_, { meta }) => ((meta.context as Progress).hasHeaders = true));

  // The library's errors refer to the request, with its login and payloads, so they are never kept as a cause.
  function translate(error: unknown): unknown {
    if (error instanceof errors.ResponseError) {
      const failure = (error.body as { error?: Failure | string } | undefined)?.error;
      return toError(error.statusCode, typeof failure === "string" ? { reason: failure } : failure);
    }
    if (!(error instanceof Error)) return error;
    const remedy = isUntrustedCertificate(error.message) ? " Set WEIR_OPENSEARCH_CA_FILE." : "";
    // The library keeps only the message of Node.js's error, and not its code.
    const kind = /\bE[A-Z_]{4,}\b/.exec(error.message)?.[0] ?? `${error.name} (the doctor has the details)`;
    return withPublicText(
      new ClusterUnavailableError(`Cannot connect to OpenSearch: ${error.message}.${remedy}`),
      `Cannot connect to OpenSearch: ${kind}.${remedy}`,
    );
  }

  const running = new Set<() => void>();
  return {
    config,
    refreshes: new Map(),
    searchable: new Map(),
    async request<Body>(request: Request, signal?: AbortSignal) {
      signal?.throwIfAborted();
      const { method, path, query, body, lines, timeoutMs = DEFAULT_TIMEOUT_MS } = request;
      const progress: Progress = { hasHeaders: false };
      const response = client.transport.request(
        {
          method,
          path,
          ...(query && { querystring: query }),
          ...(body && { body: JSON.stringify(body) }),
          ...(lines !== undefined && { bulkBody: lines }),
        },
        { requestTimeout: timeoutMs, context: progress },
      );
      // The library's timeout covers neither the response's body nor the wait for a socket or for credentials.
      const stopped = Promise.withResolvers<never>();
      const stop = (reason: Error): void => {
        stopped.reject(reason);
        response.abort();
      };
      const abort = (): void => stop(new Error("The connection was closed"));
      const deadline = setTimeout(
        () => stop(new errors.TimeoutError("Request timed out", undefined as never)),
        timeoutMs * Math.min(2, config.urls.length),
      );
      signal?.addEventListener("abort", abort);
      running.add(abort);
      try {
        return (await Promise.race([response, stopped.promise])).body as Body;
      } catch (error) {
        signal?.throwIfAborted();
        throw error instanceof errors.TimeoutError ? toTimeout(request, progress) : translate(error);
      } finally {
        clearTimeout(deadline);
        signal?.removeEventListener("abort", abort);
        running.delete(abort);
      }
    },
    async [Symbol.asyncDispose]() {
      for (const abort of running) abort();
      await client.close();
    },
  };
}

function toTimeout(
  { method, path, isSearch, timeoutMs = DEFAULT_TIMEOUT_MS }: Request,
  { hasHeaders }: Progress,
): Error {
  if (isSearch && !hasHeaders) return new StoreTimeoutError("OpenSearch did not finish the search in time.");
  // The rest of a path can name many indices.
  const action = `${method} ${/\/_.*/.exec(path)?.[0] ?? path}`;
  return new ClusterUnavailableError(
    `OpenSearch did not ${hasHeaders ? "finish its response" : "respond"} to ${action} within ${timeoutMs / 1_000} s.`,
  );
}

async function loginOf({ username, password, awsRegion }: OpenSearchConfig): Promise<Library.ClientOptions> {
  if (username !== undefined && password !== undefined) return { auth: { username, password } };
  if (awsRegion === undefined) return {};
  const { AwsSigv4Signer } = await import("@opensearch-project/opensearch/aws-v3");
  const { defaultProvider } = await import("@aws-sdk/credential-provider-node");
  return AwsSigv4Signer({ region: awsRegion, service: "es", getCredentials: defaultProvider() });
}
