import { createTraceState } from "@opentelemetry/api";

/** The trace context from a request's headers. */
export interface TraceContext {
  /** The W3C traceparent, always in version 00. */
  readonly traceParent: string | undefined;
  /** The W3C tracestate. Set only if there is a traceparent. */
  readonly traceState: string | undefined;
}

/** Whether the traceparent's sampled flag is set (W3C Trace Context § 3.2.2.5). */
export function isSampled({ traceParent = "" }: TraceContext): boolean {
  return (Number.parseInt(traceParent.slice(-2), 16) & 1) !== 0;
}

const TRACE_PARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/**
 * Reads a request's trace context (W3C Trace Context § 3). An invalid header is dropped without an error, because a
 * tracing problem must not cost an event. A traceparent of a later version is read as version 00.
 */
export function traceContextOf(
  header: (name: "traceparent" | "tracestate") => string | null | undefined,
): TraceContext {
  const traceParent = readTraceParent(header("traceparent") ?? "");
  const traceState = traceParent && createTraceState(header("tracestate") ?? "").serialize();
  return { traceParent, traceState: traceState === "" ? undefined : traceState };
}

function readTraceParent(text: string): string | undefined {
  const [, version, traceId = "", parentId = "", flags, later] = TRACE_PARENT.exec(text.trim()) ?? [];
  if (version === undefined || version === "ff" || (version === "00" && later !== undefined))
    return undefined;
  if (/^0+$/.test(traceId) || /^0+$/.test(parentId)) return undefined;
  return `00-${traceId}-${parentId}-${flags}`;
}
