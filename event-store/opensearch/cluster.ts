import type * as Library from "@opensearch-project/opensearch";

import { StoreTimeoutError } from "#core/store/store.ts";
import { isUntrustedCertificate } from "#runtime/certificates.ts";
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
  /** Default: 30 s. */
  readonly timeoutMs?: number | undefined;
}

/** What a connection knows about the refreshes of a list of indices. */
export interface Refreshes {
  /** The commit count that a caller last asked for. */
  wanted?: string;
  /** The last one that began, with the commit count that it covers, unless it has failed. */
  last?: { readonly commits: string | undefined; readonly done: Promise<void> } | undefined;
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
  /**
   * Returns the response's body. The caller must check it for the failures of single shards and documents.
   *
   * @throws the signal's reason, StoreTimeoutError, or an error of {@link toError}.
   */
  request<Body>(request: Request, signal?: AbortSignal): Promise<Body>;
}

const TIMEOUT_MS = 30_000;

/** Creates a client that connects lazily. The library is loaded only here, so other installations do not pay for it. */
export async function openCluster(config: OpenSearchConfig): Promise<Cluster> {
  const { Client, errors } = await import("@opensearch-project/opensearch");
  const client = new Client({
    nodes: [...config.urls],
    // Each node is tried once. Every request of Weir is safe to repeat.
    maxRetries: config.urls.length - 1,
    ...(config.ca !== undefined && { ssl: { ca: config.ca } }),
    ...(await loginOf(config)),
  });

  // The library's errors refer to the request, with its login and payloads, so they are never kept as a cause.
  function translate(error: unknown): unknown {
    if (error instanceof errors.ResponseError) {
      const failure = (error.body as { error?: Failure | string } | undefined)?.error;
      return toError(error.statusCode, typeof failure === "string" ? { reason: failure } : failure);
    }
    if (error instanceof errors.TimeoutError)
      return new StoreTimeoutError("OpenSearch did not respond in time.");
    if (!(error instanceof Error)) return error;
    const remedy = isUntrustedCertificate(error.message) ? " Set WEIR_OPENSEARCH_CA_FILE." : "";
    return new ClusterUnavailableError(`Cannot connect to OpenSearch: ${error.message}.${remedy}`);
  }

  const running = new Set<() => void>();
  return {
    config,
    refreshes: new Map(),
    async request<Body>({ method, path, query, body, lines, timeoutMs }: Request, signal?: AbortSignal) {
      signal?.throwIfAborted();
      const response = client.transport.request(
        {
          method,
          path,
          ...(query && { querystring: query }),
          ...(body && { body: JSON.stringify(body) }),
          ...(lines !== undefined && { bulkBody: lines }),
        },
        { requestTimeout: timeoutMs ?? TIMEOUT_MS },
      );
      // It must not return what `abort` does: Node.js treats a listener's rejected promise as an uncaught exception.
      const abort = (): void => {
        response.abort();
      };
      signal?.addEventListener("abort", abort);
      running.add(abort);
      try {
        return (await response).body as Body;
      } catch (error) {
        signal?.throwIfAborted();
        throw translate(error);
      } finally {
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

async function loginOf({ username, password, awsRegion }: OpenSearchConfig): Promise<Library.ClientOptions> {
  if (username !== undefined && password !== undefined) return { auth: { username, password } };
  if (awsRegion === undefined) return {};
  const { AwsSigv4Signer } = await import("@opensearch-project/opensearch/aws-v3");
  const { defaultProvider } = await import("@aws-sdk/credential-provider-node");
  return AwsSigv4Signer({ region: awsRegion, service: "es", getCredentials: defaultProvider() });
}
