import { fromBinary } from "@bufbuild/protobuf";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { lengthTag } from "#core/encoding/protobuf-reader.ts";
import { type TraceContext, TraceContextSchema } from "#gen/weir/v1/ingest_pb.ts";
import { readValidEvents } from "../rpc/mappers.ts";
import { traceCountViolations } from "./trace-contexts.ts";

/** The events of a BatchCreateEventsRequest, with a trace context for each or for none. */
export interface BatchRequest {
  readonly events: readonly Decoded[];
  readonly traceContexts: readonly TraceContext[];
}

/** The tag of BatchCreateEventsRequest.trace_contexts. */
const TRACE_CONTEXTS = lengthTag(3);

/** Like `readValidEvents`, but also reads the trace contexts of a batch. */
export function readValidBatch(bytes: Uint8Array, maxEvents: number): BatchRequest | undefined {
  const traceContexts: TraceContext[] = [];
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
