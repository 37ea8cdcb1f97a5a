import type { Transport } from "@connectrpc/connect";
import { checkKeys } from "../checks.ts";
import { checkLogger, type LoggerOptions } from "../logger.ts";
import { SCHEMA_KEYS } from "../schemas/schema.ts";

/** Options shared by all Weir clients. */
export interface WeirClientOptions extends LoggerOptions {
  /**
   * Weir's http or https URL, such as "http://127.0.0.1:8080". It may include a path prefix. In a browser, it may be only a
   * path, such as "/weir". Redirects are not followed.
   */
  readonly baseUrl: string;
  /**
   * The bearer token, or a function that returns a token. The function is called before every request, and by `publish`
   * for every event, in its caller's async context. So it can refresh the token, and should cache a token that it creates.
   * Cache the promise rather than its result, so that concurrent calls wait for the same fetch.
   * If it throws, the call fails, and publishers and tails retry. If there will never be another
   * token (the user has signed out, for example), throw `new ConnectError("…", Code.Unauthenticated)` from
   * `@connectrpc/connect`: that ends a tail and rejects the events being published.
   */
  readonly token: string | (() => string | Promise<string>);
  /**
   * The timeout of each call in milliseconds. Default 10,000; 0 or Infinity means no timeout. To override it for one call, pass
   * `{ timeoutMs }` after the request.
   */
  readonly timeoutMs?: number | undefined;
  /** Makes every request, instead of the global `fetch`. `streamEvents` cannot use it, and fails with UNIMPLEMENTED. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
  /**
   * A Connect transport that makes every call. The transport has its own URL, so `baseUrl` is ignored. The client
   * passes it the timeout, and also the token if `token` is set.
   */
  readonly transport?: Transport | undefined;
}

/** What every function that creates a client accepts. With a transport, `baseUrl` and `token` are optional. */
export type ClientOptions =
  | WeirClientOptions
  | (Partial<WeirClientOptions> & { readonly transport: Transport });

const KEYS: readonly string[] = ["baseUrl", "token", "timeoutMs", "fetch", "transport", ...SCHEMA_KEYS];

/** Throws a TypeError for an unknown or invalid option. */
export function checkOptions(options: ClientOptions): void {
  checkLogger(options);
  checkKeys(options, KEYS);
  const { baseUrl, token, fetch, transport } = options;
  if (transport !== undefined) {
    if (typeof transport?.unary !== "function")
      throw new TypeError(
        "transport must be a Connect transport, such as the result of createRouterTransport",
      );
    if (fetch !== undefined) throw new TypeError("Set either fetch or transport, not both");
  } else if (typeof baseUrl === "string" && baseUrl.startsWith("/")) {
    if (!(globalThis as { location?: unknown }).location)
      throw new TypeError(
        `baseUrl must be an absolute http or https URL outside a browser, not "${baseUrl}". In a page that is also rendered on a server, create the client in an effect.`,
      );
  } else if (!baseUrl || !URL.canParse(baseUrl) || !/^https?:$/.test(new URL(baseUrl).protocol)) {
    throw new TypeError(`baseUrl must be an absolute http or https URL, not "${baseUrl}"`);
  }
  if (fetch !== undefined && typeof fetch !== "function") throw new TypeError("fetch must be a function");
  if (typeof token !== "string") return;
  if (token.includes("\uFEFF"))
    throw new TypeError("token contains a byte order mark. Save its file as UTF-8 without one.");
  // A header drops the white space at its end, such as the last line break of a file.
  if (!/^[\t -~]*[\t\n\r ]*$/.test(token))
    throw new TypeError("token must be one line of ASCII, because it is sent in an HTTP header");
}
