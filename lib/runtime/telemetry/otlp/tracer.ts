import { AsyncLocalStorage } from "node:async_hooks";

import {
  type Attributes,
  type Context,
  createTraceState,
  type Link,
  ROOT_CONTEXT,
  type Span as OtelSpan,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer as OtelTracer,
} from "@opentelemetry/api";
import { OTLPTraceExporter as GrpcExporter } from "@opentelemetry/exporter-trace-otlp-grpc";
import { OTLPTraceExporter as JsonExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { OTLPTraceExporter as ProtobufExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { NodeSDK } from "@opentelemetry/sdk-node";
import {
  AlwaysOnSampler,
  BatchSpanProcessor,
  RandomIdGenerator,
  SamplingDecision,
  type SpanExporter,
  type SpanProcessor,
  TraceIdRatioBasedSampler,
} from "@opentelemetry/sdk-trace";

import { withoutVariable } from "../../config.ts";
import { type TraceExport } from "../export-config.ts";
import { createOutageLog, createResource, exporterOptions, flushedInTime } from "./otlp.ts";
import { SPANS } from "../spans.ts";
import { isSampled, type TraceContext } from "../trace-context.ts";
import { type Span, type Tracer, type TracerOptions } from "../tracing.ts";

const EXPORTERS = { "http/protobuf": ProtobufExporter, "http/json": JsonExporter, grpc: GrpcExporter };
const QUEUE_SPANS = 2_048;
const EXPORT_SPANS = 512;
const EXPORT_DELAY_MS = 1_000;
/** One link for each record of the largest batch (WEIR_PERSIST_BATCH). */
const MAX_LINKS = 10_000;

/** Creates a tracer that exports to an OTLP endpoint. It is not registered globally, so a process may have several. */
export function createOtlpTracer(target: TraceExport, options: TracerOptions): Tracer {
  const { ratio, parentBased } = target.sampling;
  const ids = new RandomIdGenerator();
  // The sampling decision needs a new trace's id before the SDK starts its first span.
  let newTraceId = "";
  const { sdk, tracer } = startSdk({
    resource: createResource(options.serviceName),
    autoDetectResources: false,
    // Unsampled work never reaches the SDK.
    sampler: new AlwaysOnSampler(),
    idGenerator: { generateTraceId: () => newTraceId, generateSpanId: () => ids.generateSpanId() },
    spanLimits: { linkCountLimit: MAX_LINKS },
    spanProcessors: [createQueue(target, options)],
    // Without these, NodeSDK would export logs and metrics to localhost. Metrics have their own provider (telemetry.ts).
    logRecordProcessors: [],
    metricReaders: [],
    // Weir reads and writes the W3C headers itself (trace-context.ts).
    textMapPropagator: null,
  });
  const active = new AsyncLocalStorage<Context>();
  const sampler = new TraceIdRatioBasedSampler(ratio);
  const isInRatio = (traceId: string): boolean =>
    sampler.shouldSample(ROOT_CONTEXT, traceId).decision === SamplingDecision.RECORD_AND_SAMPLED;
  const continuesTrace = parentBased
    ? isSampled
    : ({ traceParent = "" }: TraceContext): boolean => isInRatio(traceParent.split("-")[1] ?? "");

  return {
    start(kind, { name, attributes, parent, links = [] }) {
      let context = active.getStore();
      if (parent?.traceParent !== undefined) {
        if (!continuesTrace(parent)) return undefined;
        context = remoteContext(parent);
      } else if (context === undefined) {
        const isLinked = links.some(continuesTrace);
        if (!isLinked && (SPANS[kind].kind !== "SERVER" || ratio === 0)) return undefined;
        newTraceId = ids.generateTraceId();
        if (!isLinked && !isInRatio(newTraceId)) return undefined;
      }
      const span = tracer.startSpan(
        name,
        {
          kind: SpanKind[SPANS[kind].kind],
          attributes: attributes as Attributes,
          links: links.flatMap(toLink),
        },
        context ?? ROOT_CONTEXT,
      );
      return toSpan(span);
    },
    within: (span, work) => active.run((span as OtlpSpan).inside, work),
    async [Symbol.asyncDispose]() {
      if (!(await flushedInTime(sdk.shutdown()))) options.log.warn("The last spans could not be sent");
    },
  };
}

/**
 * NodeSDK exposes its tracer only through the global provider, which can be registered once. The global is restored
 * afterwards, so that a second tracer, or instrumentation that the operator preloaded, keeps its own provider.
 */
function startSdk(configuration: ConstructorParameters<typeof NodeSDK>[0]): {
  readonly sdk: NodeSDK;
  readonly tracer: OtelTracer;
} {
  // OTEL_SDK_DISABLED was already applied in export-config.ts, where WEIR_OTLP_ENDPOINT overrides it.
  const sdk = withoutVariable("OTEL_SDK_DISABLED", () => new NodeSDK(configuration));
  const previous = trace.getTracerProvider();
  trace.disable();
  sdk.start();
  const tracer = trace.getTracer("weir");
  trace.disable();
  trace.setGlobalTracerProvider(previous);
  return { sdk, tracer };
}

/** The span type that this tracer returns. */
interface OtlpSpan extends Span {
  /** The context for work that runs inside the span. */
  readonly inside: Context;
}

function toSpan(span: OtelSpan): OtlpSpan {
  return {
    get inside() {
      return trace.setSpan(ROOT_CONTEXT, span);
    },
    get context() {
      return toTraceContext(span.spanContext());
    },
    set: (attributes) => void span.setAttributes(attributes as Attributes),
    end(error) {
      if (error !== undefined) {
        span.setAttribute("error.type", error);
        span.setStatus({ code: SpanStatusCode.ERROR });
      }
      span.end();
    },
  };
}

function toTraceContext({ traceId, spanId, traceFlags, traceState }: SpanContext): TraceContext {
  const flags = traceFlags.toString(16).padStart(2, "0");
  const state = traceState?.serialize();
  return {
    traceParent: `00-${traceId}-${spanId}-${flags}`,
    traceState: state === "" ? undefined : state,
  };
}

/** Parses a traceparent. `traceContextOf` has already validated it and converted it to version 00. */
function toSpanContext({ traceParent, traceState }: TraceContext): SpanContext | undefined {
  const [, traceId, spanId, flags] = traceParent?.split("-") ?? [];
  if (traceId === undefined || spanId === undefined || flags === undefined) return undefined;
  const context = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  return traceState === undefined ? context : { ...context, traceState: createTraceState(traceState) };
}

function remoteContext(parent: TraceContext): Context | undefined {
  const context = toSpanContext(parent);
  return context && trace.setSpanContext(ROOT_CONTEXT, context);
}

function toLink(linked: TraceContext): Link[] {
  const context = toSpanContext(linked);
  return context === undefined ? [] : [{ context }];
}

/** A bounded queue in front of the exporter. Counts the outcome of every span. */
function createQueue(target: TraceExport, { telemetry, log }: TracerOptions): SpanProcessor {
  const { protocol, url, timeoutMs } = target;
  const exporter = new EXPORTERS[protocol](exporterOptions(target));
  let waiting = 0;
  const logOutage = createOutageLog("Span", url, log);
  const counting: SpanExporter = {
    export(spans, done) {
      waiting -= spans.length;
      exporter.export(spans, (result) => {
        const outcome = result.code === 0 ? "exported" : "failed";
        telemetry.count("weir.trace.spans", { outcome }, spans.length);
        logOutage(result);
        // The failure is already logged. The processor would report it again for every batch.
        done({ code: 0 });
      });
    },
    shutdown: () => exporter.shutdown(),
  };
  const batches = new BatchSpanProcessor({
    exporter: counting,
    maxQueueSize: QUEUE_SPANS,
    maxExportBatchSize: EXPORT_SPANS,
    scheduledDelayMillis: EXPORT_DELAY_MS,
    exportTimeoutMillis: timeoutMs + 1_000,
  });
  return {
    onStart() {},
    onEnd(span) {
      if (waiting >= QUEUE_SPANS) return telemetry.count("weir.trace.spans", { outcome: "dropped" });
      waiting += 1;
      batches.onEnd(span);
    },
    forceFlush: () => batches.forceFlush(),
    shutdown: () => batches.shutdown(),
  };
}
