/** What was thrown before its request could go out. */
const unsent = new WeakSet<object>();

/** Codes of Node.js for a connection that was not made: nothing went over it. Some are also those of one that broke, by what it did then. */
const NOT_CONNECTED: readonly unknown[] = [
  "ECONNREFUSED",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "ENOTFOUND",
  "EAI_AGAIN",
  "UND_ERR_CONNECT_TIMEOUT",
];

/** Notes that nothing was sent, as this was thrown before. Gives what is to be thrown on. */
export function markUnsent(error: unknown): unknown {
  const marked = typeof error === "object" && error !== null ? error : new Error(String(error));
  unsent.add(marked);
  return marked;
}

/** Whether a call failed before anything of it was sent; false where that cannot be told, as in browsers. */
export function isUnsent(error: unknown): boolean {
  for (let cause = error; typeof cause === "object" && cause !== null; cause = (cause as Error).cause) {
    const { code, syscall } = cause as { readonly code?: unknown; readonly syscall?: unknown };
    const wasConnected = syscall === "read" || syscall === "write";
    if (unsent.has(cause) || (NOT_CONNECTED.includes(code) && !wasConnected)) return true;
  }
  return false;
}
