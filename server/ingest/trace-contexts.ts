import { type CloudEvent } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { type TraceContext as TraceContextMessage } from "#gen/weir/v1/ingest_pb.ts";
import { isSampled, type TraceContext, traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { NEW_TRACE_HEADER } from "../http/request-span.ts";

/** The trace context that came with an event. */
export interface SentTrace extends TraceContext {
  /** The request named no trace, so this is one that the server has started. */
  readonly isNew?: boolean;
  /** The context of the request, if this one was sent beside the event. */
  readonly request?: TraceContext;
}

/** Reads the trace context of a request from the headers that its handler gets. */
export function traceOfRequest(header: (name: string) => string | null | undefined): SentTrace {
  const trace = traceContextOf(header);
  return trace.traceParent !== undefined && header(NEW_TRACE_HEADER) ? { ...trace, isNew: true } : trace;
}

/** The context to store with an event. If its sender named no trace, it continues the one in its extensions, as from an outbox. */
export function traceToStore(sent: SentTrace, { extensions }: CloudEvent): TraceContext {
  if ((sent.traceParent !== undefined && !sent.isNew) || !extensions.has("traceparent")) return sent;
  const own = traceContextOf((name) => extensions.get(name));
  return own.traceParent === undefined ? sent : own;
}

/** The context that was sent beside an event, even if it names no trace, or else that of the request. */
export function traceOfEvent(own: TraceContextMessage | undefined, request: SentTrace): SentTrace {
  return own === undefined ? request : { ...traceContextOf((name) => own[name]), request };
}

/**
 * The request's span, if it is recorded and the event continues another span. An event outside every trace gets none,
 * because a link would start a trace for it.
 */
export function requestSpanToLink(sent: SentTrace, stored: TraceContext): TraceContext | undefined {
  const request = sent.request ?? sent;
  const isOther = stored.traceParent !== undefined && stored.traceParent !== request.traceParent;
  return isOther && isSampled(request) ? request : undefined;
}

/** Rejects a number of contexts that leaves it unclear which event each belongs to. */
export function traceCountViolations(events: number, contexts: number): Violation[] {
  if (contexts === 0 || contexts === events) return [];
  const description = `The number of trace contexts (${String(contexts)}) differs from the number of events (${String(events)}). Send one for each event, which may be empty, or none. Nothing was published.`;
  return [{ field: "trace_contexts", reason: "INVALID_REQUEST", description }];
}
