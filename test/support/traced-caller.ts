import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import {
  type Context,
  context,
  type ContextManager,
  createTraceState,
  ROOT_CONTEXT,
  trace,
} from "@opentelemetry/api";

/** A client's span, which exists only in its headers. */
export interface Caller {
  readonly traceId: string;
  readonly spanId: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Starts a new trace, which is sampled unless the flags are "00". */
export function createCaller(flags: "00" | "01" = "01"): Caller {
  const [traceId, spanId] = [randomBytes(16).toString("hex"), randomBytes(8).toString("hex")];
  return {
    traceId,
    spanId,
    headers: { traceparent: `00-${traceId}-${spanId}-${flags}`, tracestate: "vendor=opaque" },
  };
}

/** Makes OpenTelemetry's context follow asynchronous work, as in an instrumented application, until it is disposed. */
export function trackContext(): Disposable {
  const storage = new AsyncLocalStorage<Context>();
  const manager: ContextManager = {
    active: () => storage.getStore() ?? ROOT_CONTEXT,
    with: (active, run, self, ...args) => storage.run(active, () => run.call(self, ...args)),
    bind: (_, target) => target,
    enable: () => manager,
    disable: () => manager,
  };
  context.setGlobalContextManager(manager);
  return { [Symbol.dispose]: () => context.disable() };
}

/** Runs `work` in the caller's span, or in none. It needs {@link trackContext}. */
export function within<T>(caller: Caller | undefined, work: () => T): T {
  if (caller === undefined) return context.with(ROOT_CONTEXT, work);
  const { traceId, spanId, headers } = caller;
  const traceFlags = Number(headers["traceparent"]!.slice(-2));
  const span = { traceId, spanId, traceFlags, traceState: createTraceState(headers["tracestate"]) };
  return context.with(trace.setSpanContext(ROOT_CONTEXT, span), work);
}
