/**
 * Whether this is workerd, the runtime of Cloudflare Workers. There, timers and calls belong to the request that began
 * them, and vanish without an error when it ends. So one request must never wait for the work of another.
 */
export function isWorkerd(): boolean {
  return globalThis.navigator?.userAgent === "Cloudflare-Workers";
}

/** Whether workerd is running a module's top level, whose objects all requests share. It allows no timers there. */
export function isWorkerdGlobalScope(): boolean {
  if (!isWorkerd()) return false;
  try {
    clearTimeout(setTimeout(() => {}));
    return false;
  } catch {
    return true;
  }
}
