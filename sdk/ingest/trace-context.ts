import type { Context, ContextManager, Span } from "@opentelemetry/api";

// All copies of @opentelemetry/api 1.x in a program share their state through these two symbols. Importing the package
// instead would add over 2 KB to every page that publishes, whether or not it traces.
const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

const contextManager = (): ContextManager | undefined =>
  (globalThis as { [API]?: { context?: ContextManager } })[API]?.context;

/** A caller's OpenTelemetry context, or undefined in a program that does not trace. */
export type CallerContext = Context | undefined;

/** A W3C trace context. Outside a trace, it has neither field. */
export interface TraceContext {
  readonly traceparent?: string;
  readonly tracestate?: string;
}

/** Captures the active context for a later {@link callFor}. */
export function activeContext(): CallerContext {
  return contextManager()?.active();
}

/**
 * Returns the context of the active OpenTelemetry span, to send with an event in `streamEvents` or `batchCreateEvents`.
 * `publish` and publishers do that automatically.
 */
export function activeTraceContext(): TraceContext {
  return traceContextOf(activeContext());
}

/**
 * Makes one call for several callers. `call` gets the trace context of each, or none if no caller is in a trace.
 *
 * It runs in the callers' span only if they share it, because an instrumented fetch puts the active span into the
 * headers, which apply to every event that has no context of its own.
 */
export function callFor<T>(callers: readonly CallerContext[], call: (traceContexts: TraceContext[]) => T): T {
  const traceContexts = callers.map(traceContextOf);
  const first = traceContexts[0]?.traceparent;
  const isShared = traceContexts.every(({ traceparent }) => traceparent === first);
  const run = (): T => call(isShared && first === undefined ? [] : traceContexts);
  const manager = contextManager();
  if (manager === undefined) return run();
  return manager.with((isShared && callers[0]) || manager.active().deleteValue(SPAN), run);
}

function traceContextOf(caller: CallerContext): TraceContext {
  const span = (caller?.getValue(SPAN) as Span | undefined)?.spanContext();
  // Without a tracer provider, a span's ids are all zeros.
  if (span === undefined || /^0*$/.test(span.traceId)) return {};
  const flags = span.traceFlags.toString(16).padStart(2, "0");
  const tracestate = span.traceState?.serialize();
  return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`, ...(tracestate && { tracestate }) };
}
