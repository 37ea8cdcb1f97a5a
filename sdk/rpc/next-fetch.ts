// Next.js replaces the global `fetch` with a wrapper that can answer even a POST from its cache. The documented way to opt out,
// `cache: "no-store"`, fails the build of a static page, so this file uses two of Next's private ways.

interface Fetch {
  (url: string, init: RequestInit): Promise<Response>;
  readonly _nextOriginalFetch?: Fetch;
}

/** Returns the function that `fetch` wraps, if `fetch` is Next's own wrapper. */
export function unwrapNextFetch(fetch: Fetch): Fetch | undefined {
  const { _nextOriginalFetch: original } = fetch;
  // A wrapper above Next's may copy or proxy its properties, so only the source identifies it.
  return original && Function.prototype.toString.call(fetch).includes("isDraftMode") ? original : undefined;
}

/**
 * Returns options that Next's wrapper passes on without caching, for when it is hidden under another wrapper. This is the second
 * choice, because Vercel's tracing ignores such a request too.
 */
export function withoutNextCache(init: RequestInit): RequestInit {
  return Symbol.for("next-patch") in globalThis
    ? ({ ...init, next: { internal: true } } as RequestInit)
    : init;
}
