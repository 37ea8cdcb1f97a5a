// Next.js replaces the global `fetch` with a wrapper that can answer even a POST from its cache. The documented way to opt out,
// `cache: "no-store"`, fails the build of a static page, so this file uses two of Next's private ways.

type Fetch = (url: string, init: RequestInit) => Promise<Response>;

/** Calls `fetch` so that Next.js's cache is skipped. Every other wrapper of `fetch`, above or below Next's, still applies. */
export function fetchUncached(
  fetch: Fetch & { readonly _nextOriginalFetch?: Fetch },
  url: string,
  init: RequestInit,
): Promise<Response> {
  const { _nextOriginalFetch: original } = fetch;
  // A wrapper above Next's may copy or proxy its properties, so only the source identifies it.
  if (original && Function.prototype.toString.call(fetch).includes("isDraftMode")) return original(url, init);
  if (!original && !(Symbol.for("next-patch") in globalThis)) return fetch(url, init);
  // Next's wrapper passes such a request on. This is the second choice, because Vercel's tracing ignores the request too.
  return fetch(url, { ...init, next: { internal: true } } as RequestInit);
}
