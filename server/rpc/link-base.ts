import { type HandlerContext } from "@connectrpc/connect";
import { isLoopbackHost } from "#runtime/http.ts";
import { type Logger } from "#runtime/log.ts";

/** How the links in a response begin. */
export interface LinkBase {
  /** Without a slash at the end. */
  readonly url: string;
  /** Set if the URL may be wrong or unencrypted. */
  readonly warning?: string;
}

/** Returns the base of the links for one call. */
export type LinkBaseOf = (call: Pick<HandlerContext, "url" | "requestHeader">) => LinkBase;

/** The headers that proxies add to a request. */
const PROXY_HEADERS: readonly string[] = [
  "forwarded",
  "via",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-real-ip",
];

const WARNING =
  "WEIR_PUBLIC_URL is not set, so links may have the wrong address or lack HTTPS. Set it to the address at which others reach Weir.";

/** Links begin with `publicUrl`, or else with the address of their call. The first warning is also logged. */
export function createLinkBase(publicUrl: string | undefined, log: Logger): LinkBaseOf {
  let hasLogged = false;
  return ({ url, requestHeader: headers }) => {
    if (publicUrl !== undefined) return { url: publicUrl };
    const { origin, protocol, host, hostname } = new URL(url);
    // A proxy need not add a header, so plain HTTP from another machine is in doubt too.
    const isSecure = protocol === "https:" || isLoopbackHost(hostname);
    if (isSecure && !PROXY_HEADERS.some((name) => headers.has(name))) return { url: origin };
    if (!hasLogged) log.warn(WARNING);
    hasLogged = true;
    return { url: usedHttps(headers) ? `https://${host}` : origin, warning: WARNING };
  };
}

/** Anyone can send these headers, so they may add encryption to a link, but never choose its host. */
function usedHttps(headers: Headers): boolean {
  return (
    /^https\b/i.test(headers.get("x-forwarded-proto") ?? "") ||
    /^[^,]*\bproto="?https\b/i.test(headers.get("forwarded") ?? "")
  );
}
