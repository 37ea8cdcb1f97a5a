/** Errors thrown before their request was sent. */
const unsent = new WeakSet<object>();

/**
 * Node.js error codes for a failed connect. Some also occur on an established connection; `syscall` tells the two
 * apart.
 */
const NOT_CONNECTED: readonly unknown[] = [
  "ECONNREFUSED",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "ENOTFOUND",
  "EAI_AGAIN",
  "UND_ERR_CONNECT_TIMEOUT",
];

/** Marks an error as thrown before anything was sent. Returns the error to rethrow. */
export function markUnsent(error: unknown): unknown {
  const marked = typeof error === "object" && error !== null ? error : new Error(String(error));
  unsent.add(marked);
  return marked;
}

/**
 * Whether a call failed before anything was sent. Returns false if that is unknown, as for network errors in browsers.
 */
export function isUnsent(error: unknown): boolean {
  for (let cause = error; typeof cause === "object" && cause !== null; cause = (cause as Error).cause) {
    const { code, syscall } = cause as { readonly code?: unknown; readonly syscall?: unknown };
    const wasConnected = syscall === "read" || syscall === "write";
    if (unsent.has(cause) || (NOT_CONNECTED.includes(code) && !wasConnected)) return true;
  }
  return false;
}
