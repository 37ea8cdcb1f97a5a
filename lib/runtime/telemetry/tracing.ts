import { type Logger } from "../log.ts";
import { type SpanAttributes } from "./spans.ts";
import { type Telemetry } from "../telemetry.ts";
import { type TraceContext } from "./trace-context.ts";

/** A started span. Changes after `end` are ignored. */
export interface Span<K extends keyof SpanAttributes = keyof SpanAttributes> {
  /** The context that makes this span the parent of remote work. */
  readonly context: TraceContext;
  /** Adds attributes. */
  set(attributes: Partial<SpanAttributes[K]>): void;
  /** Ends the span. `error` marks it as failed and becomes error.type, so it must come from a fixed set. */
  end(error?: string): void;
}

/** The name, attributes and relations of a new span. */
export interface SpanStart<K extends keyof SpanAttributes> {
  readonly name: string;
  readonly attributes: Partial<SpanAttributes[K]>;
  /** The remote parent. Without a traceparent, the parent is the span that the caller runs within. */
  readonly parent?: TraceContext;
  /** Other spans that led to this one. */
  readonly links?: readonly TraceContext[];
}

/**
 * Creates spans for sampled work only. Unsampled work has no span, and if tracing is off there is no tracer. In both
 * cases a request's trace context is passed on unchanged.
 */
export interface Tracer extends AsyncDisposable {
  /**
   * Starts a span of a kind from spans.ts if its parent or one of its links is sampled. Only a request may start a
   * trace without either, subject to the sampling ratio. Returns undefined if the span is not sampled.
   */
  start<K extends keyof SpanAttributes>(kind: K, start: SpanStart<K>): Span<K> | undefined;
  /** Runs `work`, and everything that it awaits, with the span as the active parent. */
  within<T>(span: Span, work: () => T): T;
}

/** What a tracer needs. */
export interface TracerOptions {
  /** The default service.name. */
  readonly serviceName: string;
  readonly telemetry: Pick<Telemetry, "count">;
  readonly log: Logger;
}
