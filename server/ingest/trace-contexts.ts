import { fromBinary } from "@bufbuild/protobuf";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { lengthTag } from "#core/encoding/protobuf-reader.ts";
import { type CloudEvent } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { type TraceContext as TraceContextMessage, TraceContextSchema } from "#gen/weir/v1/ingest_pb.ts";
import { type TraceContext, traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { NEW_TRACE_HEADER } from "../http/request-span.ts";
import { readValidEvents } from "../rpc/mappers.ts";

/** The events of a BatchCreateEventsRequest, with a trace context for each or for none. */
export interface Batch {
  readonly events: readonly Decoded[];
  readonly traceContexts: readonly TraceContextMessage[];
}

/** The tag of BatchCreateEventsRequest.trace_contexts. */
const TRACE_CONTEXTS = lengthTag(3);

/** The trace context that came with an event. */
export interface SentTrace extends TraceContext {
  /** The request named no trace, so this is one that the server has started. */
  readonly isNew?: boolean;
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
  return own === undefined ? request : traceContextOf((name) => own[name]);
}

/** Rejects a number of contexts that leaves it unclear which event each belongs to. */
export function traceCountViolations(events: number, contexts: number): Violation[] {
  if (contexts === 0 || contexts === events) return [];
  const description = `The number of trace contexts (${String(contexts)}) differs from the number of events (${String(events)}). Send one for each event, which may be empty, or none. Nothing was published.`;
  return [{ field: "trace_contexts", reason: "INVALID_REQUEST", description }];
}

/** Like `readValidEvents`, but also reads the trace contexts of a batch. */
export function readValidBatch(bytes: Uint8Array, maxEvents: number): Batch | undefined {
  const traceContexts: TraceContextMessage[] = [];
  const events = readValidEvents(bytes, maxEvents, (tag, value) => {
    if (tag !== TRACE_CONTEXTS || traceContexts.length === maxEvents) return false;
    try {
      traceContexts.push(fromBinary(TraceContextSchema, value, { readUnknownFields: false }));
      return true;
    } catch {
      return false;
    }
  });
  if (events === undefined || traceCountViolations(events.length, traceContexts.length).length > 0)
    return undefined;
  return { events, traceContexts };
}
