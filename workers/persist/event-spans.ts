import { type StoredEvent } from "#core/event.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { traceContextOfRecord } from "#event-log/record.ts";
import { type SpanAttributes } from "#runtime/telemetry/spans.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

/** The spans of a batch's sampled events. */
export interface EventSpans {
  /** Ends the span of the record at an offset, unless it has none or that has ended. */
  end(offset: bigint, outcome: SpanAttributes["store"]["weir.store.outcome"]): void;
  /** Ends the remaining spans as failed. */
  fail(error: unknown): void;
}

/** A quarter of the tracer's queue, so that one batch cannot push out the spans of everything else. */
const MAX_SPANS = 500;

/**
 * Starts a span for each sampled record, in the trace of its producer. Returns undefined if there is none.
 *
 * @param events the events of those records that could be decoded.
 */
export function startEventSpans(
  tracer: Tracer,
  records: readonly ReceivedRecord[],
  events: readonly StoredEvent[],
): EventSpans | undefined {
  const open = new Map<bigint, Span<"store">>();
  for (const record of records) {
    const parent = traceContextOfRecord(record);
    // The tracer would put a span without a parent under that of the batch.
    if (parent.traceParent === undefined) continue;
    const span = tracer.start("store", { name: `store ${record.topic}`, attributes: {}, parent });
    if (span !== undefined && open.set(record.offset, span).size === MAX_SPANS) break;
  }
  if (open.size === 0) return undefined;
  for (const { position, event } of events)
    open
      .get(position.offset)
      ?.set({ "cloudevents.event_id": event.id, "cloudevents.event_type": event.type });
  return {
    end(offset, outcome) {
      const span = open.get(offset);
      open.delete(offset);
      span?.set({ "weir.store.outcome": outcome });
      span?.end(outcome === "conflict" || outcome === "dead_lettered" ? outcome : undefined);
    },
    fail(error) {
      for (const span of open.values()) span.end(error instanceof Error ? error.name : "Error");
    },
  };
}
