/** Whether a host name or address is this machine, so that a request to it needs no TLS. */
export function isLoopbackHost(hostname: string): boolean {
  return /^(localhost|127(\.\d+){3}|::1|\[::1\])$/.test(hostname);
}

/** Reads a response body as UTF-8. Returns undefined, and reads no further, if it exceeds `maxBytes`. */
export async function readText({ body }: Response, maxBytes: number): Promise<string | undefined> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    bytes += chunk.length;
    if (bytes > maxBytes) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/**
 * Like `fetch`, but uses HTTP/1.1 and closes the connection after the response. Use it for a rare request, which would otherwise
 * reuse a connection that may have gone silent since, and with HTTP/2 would do so on every retry.
 */
export function fetchAndClose(url: string, init: RequestInit): Promise<Response> {
  const key = Symbol.for("undici.globalDispatcher.2");
  // The global dispatcher has the proxy of NODE_USE_ENV_PROXY. It exists once `fetch` has been called.
  const dispatch = (request: object, handler: object): unknown =>
    (Reflect.get(globalThis, key) as { dispatch: typeof dispatch }).dispatch(
      { ...request, allowH2: false, reset: true },
      handler,
    );
  return fetch(url, { ...init, dispatcher: { dispatch } } as RequestInit);
}
