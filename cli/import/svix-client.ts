import { setTimeout as sleep } from "node:timers/promises";

import { classifyResponse } from "../../sdk/deliveries/webhook-request.ts";
import { withoutHttp2 } from "../../sdk/rpc/dispatcher.ts";
import { networkErrorMessage } from "../command/failure.ts";
import { excerpt } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";

/** Svix's API failed, or answered something unexpected. The message has no secret, and is safe for a terminal. */
export class SvixError extends Error {
  override readonly name = "SvixError";
  /** The response's status, if that is what was wrong. */
  readonly status: number | undefined;

  constructor(message: string, status?: number) {
    super(message);
    this.status = status;
  }
}

/** Reads from Svix's API. Disposing of it ends its requests. */
export interface SvixClient extends Disposable {
  /** Returns the JSON at a path below /api/v1. Retries rate limits and outages for a while, then throws a SvixError. */
  get(path: string): Promise<unknown>;
}

export interface SvixClientOptions {
  readonly url: string;
  readonly token: string;
  /** Is told why a request will be repeated. */
  readonly onRetry: (message: string) => void;
  readonly wait?: (ms: number, signal: AbortSignal) => Promise<void>;
  readonly timeoutMs?: number;
}

/** One request's result. Without a status, the text says why there was no response. */
interface Exchange {
  readonly status?: number;
  readonly retryAfter?: string | undefined;
  readonly text: string;
}

const REGIONS = ["us", "eu", "ca", "au", "in"];
const MAX_FAILURES = 6;
const MAX_RATE_LIMITS = 20;
const MAX_BACKOFF_MS = 30_000;
const MAX_RETRY_AFTER_MS = 300_000;
/** More than a page of endpoints with the longest URLs. */
const MAX_RESPONSE_BYTES = 32 * 1_048_576;

/** Returns the API's URL: the given one, or that of the region that the token names. Throws a UsageError. */
export function svixUrlOf(token: string, given: string | undefined): string {
  if (given === undefined) {
    const region = token.split(".")[1] ?? "";
    if (REGIONS.includes(region)) return `https://api.${region}.svix.com`;
    // There is no default, because the token of a self-hosted server must not be sent to Svix.
    throw new UsageError("The Svix token names no known region. Give the API's URL with --svix-url.");
  }
  const url = URL.parse(given);
  if (url === null || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname)
    throw new UsageError("--svix-url must be an http or https URL without credentials or a query.");
  return url.href.replace(/(\/api\/v1)?\/*$/, "");
}

export function createSvixClient(options: SvixClientOptions): SvixClient {
  const { url, token, onRetry, timeoutMs = 30_000 } = options;
  const { wait = (ms, signal) => sleep(ms, undefined, { signal }) } = options;
  const disposal = new AbortController();

  async function send(path: string): Promise<Exchange> {
    const timeout = AbortSignal.timeout(timeoutMs);
    try {
      const init = withoutHttp2({
        headers: { authorization: `Bearer ${token}`, accept: "application/json" },
        redirect: "manual",
        signal: AbortSignal.any([disposal.signal, timeout]),
      });
      const response = await fetch(`${url}/api/v1${path}`, init);
      const retryAfter = response.headers.get("retry-after") ?? undefined;
      return { status: response.status, retryAfter, text: await readText(response, path) };
    } catch (error) {
      if (error instanceof SvixError || disposal.signal.aborted) throw error;
      return { text: timeout.aborted ? "It timed out." : `${networkErrorMessage(error as Error)}.` };
    }
  }

  async function get(path: string): Promise<unknown> {
    let [failures, rateLimits] = [0, 0];
    for (;;) {
      const exchange = await send(path);
      const { status, text } = exchange;
      if (status === 200) {
        const json = parseJson(text);
        if (json === undefined)
          throw new SvixError(`GET ${path}: The response is not JSON. Check --svix-url.`);
        return json;
      }
      const message = `GET ${path}: ${excerpt(describeFailure(exchange).replaceAll(token, "…"))}`;
      const isTemporary = status === undefined || status === 408 || status === 429 || status >= 500;
      const canRetry = status === 429 ? ++rateLimits < MAX_RATE_LIMITS : ++failures < MAX_FAILURES;
      if (!isTemporary || !canRetry) throw new SvixError(message, status);
      const backoffMs = Math.min(500 * 2 ** (failures + rateLimits - 1), MAX_BACKOFF_MS);
      const { retryAfterMs: waitMs = backoffMs } = classifyResponse(exchange, [], Date.now());
      const seconds = Math.ceil(waitMs / 1_000);
      if (waitMs > MAX_RETRY_AFTER_MS) throw new SvixError(`${message} Try again in ${seconds} s.`, status);
      onRetry(`${message} Retrying in ${seconds} s.`);
      await wait(waitMs, disposal.signal);
    }
  }

  return { get, [Symbol.dispose]: () => disposal.abort() };
}

async function readText({ body }: Response, path: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    bytes += chunk.length;
    if (bytes > MAX_RESPONSE_BYTES) throw new SvixError(`GET ${path}: The response is larger than 32 MiB.`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** The parser's own error would quote the text, which may be a secret. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function describeFailure({ status, text }: Exchange): string {
  if (status === undefined) return text;
  const { detail } = (parseJson(text) ?? {}) as { readonly detail?: unknown };
  const advice = status === 401 ? " Check SVIX_AUTH_TOKEN, and that it is for this region." : "";
  return `Status ${status}${typeof detail === "string" ? ` (${detail})` : ""}.${advice}`;
}
