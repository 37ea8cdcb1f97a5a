import { isLoopbackHost } from "#runtime/http.ts";
import { type ServerRequest } from "./exchange.ts";

/** The headers that proxies add to a request. */
export const PROXY_HEADERS: readonly string[] = [
  "forwarded",
  "via",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-real-ip",
];

/** Whether a request to a server that listens on loopback shows a sign of a proxy. A proxy may leave none. */
export function isProxied({ headers, httpVersion }: ServerRequest): boolean {
  const host = String(headers[":authority"] ?? headers.host).replace(/:\d+$/, "");
  return (
    PROXY_HEADERS.some((name) => name in headers) ||
    // nginx's proxy_pass adds no header and replaces the host, but has long defaulted to HTTP/1.0.
    httpVersion === "1.0" ||
    !isLoopbackHost(host)
  );
}
