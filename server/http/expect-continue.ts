import { type ServerRequest, type ServerResponse } from "./exchange.ts";

// A client that sends `Expect: 100-continue` waits before sending its body (RFC 9110 section 10.1.1). The 100 response
// goes out when the body is first read, so a request that is rejected for its headers never sends one.

const held = new WeakMap<ServerRequest, () => void>();

/** Records that the client is waiting for `100 Continue`. */
export function holdBody(request: ServerRequest, response: ServerResponse): void {
  held.set(request, () => response.writeContinue());
}

/** Sends `100 Continue` if the client is waiting for it. */
export function sendContinue(request: ServerRequest): void {
  held.get(request)?.();
  held.delete(request);
}

/** Whether the client is still waiting for `100 Continue`. */
export function isBodyHeld(request: ServerRequest): boolean {
  return held.has(request);
}
