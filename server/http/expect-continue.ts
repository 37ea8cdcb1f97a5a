import { type ServerRequest, type ServerResponse } from "./exchange.ts";

// A client that sends `Expect: 100-continue` waits before sending its body (RFC 9110 section 10.1.1). The 100 response
// goes out when the body is first read, so a request that is rejected for its headers never sends one.

const waiting = new WeakMap<ServerRequest, () => void>();

/** Records that the client is waiting for `100 Continue`. */
export function deferContinue(request: ServerRequest, response: ServerResponse): void {
  waiting.set(request, () => response.writeContinue());
}

/** Sends `100 Continue` if the client is waiting for it. */
export function sendContinue(request: ServerRequest): void {
  waiting.get(request)?.();
  waiting.delete(request);
}

/** Whether the client is still waiting for `100 Continue`. */
export function awaitsContinue(request: ServerRequest): boolean {
  return waiting.has(request);
}
