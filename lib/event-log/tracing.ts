import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { isSampled, type TraceContext } from "#runtime/telemetry/trace-context.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

import {
  type ConsumerHandler,
  type OutgoingRecord,
  type Producer,
  type PublishResult,
  type ReceivedRecord,
} from "./log.ts";
import { traceContextOfRecord, withTraceContext } from "./record.ts";

// Tracing wraps the ports, so spans are the same for every client library.

/**
 * Adds a PRODUCER span for each sampled record, from the call to its result. The parent is the record's trace context,
 * or else the active span, and the record then carries the new span's context. The span links to the record's
 * `requestSpan`. Without a tracer, returns the producer unchanged.
 */
export function traceProducer(producer: Producer, tracer: Tracer | undefined): Producer {
  if (tracer === undefined) return producer;
  const start = (record: OutgoingRecord): Span<"publish"> | undefined =>
    tracer.start("publish", {
      name: `send ${record.topic}`,
      attributes: {
        "messaging.system.name": systemOf(record.topic),
        "messaging.operation.name": "send",
        "messaging.operation.type": "send",
        "messaging.destination.name": record.topic,
        "messaging.destination.partition.id": String(record.partition),
        "messaging.message.body.size": record.value?.length ?? 0,
      },
      parent: traceContextOfRecord(record),
      links: record.requestSpan ? [record.requestSpan] : [],
    });
  const finish = async (
    span: Span<"publish">,
    publishing: Promise<PublishResult>,
  ): Promise<PublishResult> => {
    const result = await publishing;
    if (result.outcome === "acknowledged") span.set({ "kafka.offset": Number(result.position.offset) });
    span.end(errorOf(result));
    return result;
  };
  return {
    publish(record, signal) {
      const span = start(record);
      if (span === undefined) return producer.publish(record, signal);
      return finish(span, producer.publish(withTraceContext(record, span.context), signal));
    },
    offer(record, signal) {
      const span = start(record);
      if (span === undefined) return producer.offer(record, signal);
      const offered = producer.offer(withTraceContext(record, span.context), signal);
      // If the record was not queued, the span is never ended and therefore never exported.
      return offered instanceof Promise ? finish(span, offered) : offered;
    },
    waitForCapacity: () => producer.waitForCapacity(),
    get ready() {
      return producer.ready;
    },
    get unhealthyReason() {
      return producer.unhealthyReason;
    },
    get queued() {
      return producer.queued;
    },
    close: (deadlineMs) => producer.close(deadlineMs),
    [Symbol.asyncDispose]: () => producer[Symbol.asyncDispose](),
  };
}

function errorOf(result: PublishResult): string | undefined {
  if (result.outcome === "acknowledged") return undefined;
  return result.outcome === "refused" ? result.cause : "UNKNOWN";
}

/**
 * Runs the handler in a CONSUMER span for each batch that contains sampled records, with a link to each of them.
 * Without a tracer, returns the handler unchanged.
 */
export function traceHandler(
  handler: ConsumerHandler,
  group: string,
  tracer: Tracer | undefined,
): ConsumerHandler {
  if (tracer === undefined) return handler;
  return {
    assigned: (partition, log) => handler.assigned(partition, log),
    async records(partition, records, signal, compacted) {
      const handle = (): Promise<void> => handler.records(partition, records, signal, compacted);
      const links = records.map(traceContextOfRecord).filter(isSampled);
      const parent = commonParent(links, records);
      const span = tracer.start("consume", {
        name: `process ${partition.topic}`,
        attributes: {
          "messaging.system.name": systemOf(partition.topic),
          "messaging.operation.name": "process",
          "messaging.operation.type": "process",
          "messaging.destination.name": partition.topic,
          "messaging.destination.partition.id": String(partition.partition),
          "messaging.consumer.group.name": group,
          "messaging.batch.message_count": records.length,
          ...(records[0] && { "kafka.offset": Number(records[0].offset) }),
        },
        links,
        ...(parent && { parent }),
      });
      if (span === undefined) return await handle();
      try {
        await tracer.within(span, handle);
        span.end();
      } catch (error) {
        span.end(error instanceof Error ? error.name : "Error");
        throw error;
      }
    },
    skipped: (...skip) => handler.skipped(...skip),
    resumed: async (partition) => handler.resumed?.(partition),
    revoked: (partition) => handler.revoked(partition),
  };
}

/** Returns the first record's span as the batch's parent if all records belong to one trace. */
function commonParent(
  contexts: readonly TraceContext[],
  records: readonly ReceivedRecord[],
): TraceContext | undefined {
  const traces = new Set(contexts.map(({ traceParent }) => traceParent?.split("-")[1]));
  return contexts.length === records.length && traces.size === 1 ? contexts[0] : undefined;
}

function systemOf(topic: string): "kafka" | "postgresql" {
  return topic === POSTGRES_TOPICS.events || topic === POSTGRES_TOPICS.deadLetters ? "postgresql" : "kafka";
}
