import { type Attributes, type Counter, type Histogram } from "@opentelemetry/api";
import { PrometheusSerializer } from "@opentelemetry/exporter-prometheus";
import { type Resource } from "@opentelemetry/resources";
import {
  AggregationTemporality,
  InstrumentType,
  MeterProvider,
  MetricReader,
} from "@opentelemetry/sdk-metrics";
import {
  COUNTERS,
  type Counters,
  GAUGES,
  type Gauges,
  HISTOGRAMS,
  type Histograms,
} from "./telemetry/instruments.ts";
import { type Logger } from "./log.ts";

/** One value of a gauge with its labels. */
export type Observation<N extends keyof Gauges> = readonly [labels: Gauges[N], value: number];

/** The metrics of a process. The instruments are defined in instruments.ts. */
export interface Telemetry extends AsyncDisposable {
  /** Adds to a counter, by default 1. */
  count<N extends keyof Counters>(name: N, labels: Counters[N], by?: number): void;
  /** Adds a measurement to a histogram, in the instrument's unit: seconds, bytes. */
  record<N extends keyof Histograms>(name: N, labels: Histograms[N], value: number): void;
  /**
   * Registers a reader for a gauge. `read` is called at every collection, must be fast, and omits values that it does
   * not know. A gauge may have several readers, and values with the same labels are added up.
   * Disposing of the result removes the reader.
   */
  observe<N extends keyof Gauges>(name: N, read: () => Iterable<Observation<N>>): Disposable;
  /** The metrics in Prometheus' text format. */
  page(): Promise<{ readonly contentType: string; readonly body: string }>;
}

/** Pushes metrics to a collector. See otlp/metrics.ts. */
export interface MetricPush {
  readonly reader: MetricReader;
  readonly resource: Resource;
  /** Waits a limited time for the provider's shutdown, which sends the last metrics. Never rejects. */
  flush(shutdown: Promise<void>): Promise<void>;
}

/** Creates the metrics of this process. Measurements recorded after disposal are ignored. */
export function createTelemetry(log: Logger, push?: MetricPush): Telemetry {
  const reader = new PageReader();
  const provider = new MeterProvider(
    push ? { readers: [reader, push.reader], resource: push.resource } : { readers: [reader] },
  );
  const serializer = new PrometheusSerializer(undefined, false, undefined, true, true);
  const meter = provider.getMeter("weir");

  const counters = new Map<string, Counter>();
  for (const [name, { unit, help }] of Object.entries(COUNTERS)) {
    counters.set(name, meter.createCounter(name, { unit, description: help }));
  }
  const histograms = new Map<string, Histogram>();
  for (const [name, { unit, help, buckets }] of Object.entries(HISTOGRAMS)) {
    const advice = { explicitBucketBoundaries: [...buckets] };
    histograms.set(name, meter.createHistogram(name, { unit, description: help, advice }));
  }

  const readers = new Map<string, Set<() => Iterable<readonly [Attributes, number]>>>();
  for (const [name, { unit, help }] of Object.entries(GAUGES)) {
    const mine = new Set<() => Iterable<readonly [Attributes, number]>>();
    readers.set(name, mine);
    meter.createObservableGauge(name, { unit, description: help }).addCallback((result) => {
      const totals = new Map<string, number>();
      for (const read of mine) {
        try {
          for (const [labels, value] of read()) {
            const key = JSON.stringify(labels);
            const total = (totals.get(key) ?? 0) + value;
            totals.set(key, total);
            result.observe(total, labels);
          }
        } catch (error) {
          log.error("A gauge could not be read", { gauge: name, error });
        }
      }
    });
  }

  return {
    count: (name, labels, by = 1) => counters.get(name)?.add(by, labels as Attributes),
    record: (name, labels, value) => histograms.get(name)?.record(value, labels as Attributes),
    observe(name, read) {
      const mine = readers.get(name);
      const reads = read as () => Iterable<readonly [Attributes, number]>;
      mine?.add(reads);
      return { [Symbol.dispose]: () => void mine?.delete(reads) };
    },
    async page() {
      const { resourceMetrics, errors } = await reader.collect();
      for (const error of errors) log.error("Metrics could not be collected", { error });
      return {
        contentType: "text/plain; version=0.0.4; charset=utf-8",
        body: `${serializer.serialize(resourceMetrics)}\n`,
      };
    },
    [Symbol.asyncDispose]: () => (push ? push.flush(provider.shutdown()) : provider.shutdown()),
  };
}

/**
 * Collects metrics for /metrics. The Prometheus exporter's own reader treats gauges as cumulative, so it would repeat
 * the last value of labels that are no longer observed, such as the lag of a partition that moved to another member.
 */
class PageReader extends MetricReader {
  constructor() {
    super({
      aggregationTemporalitySelector: (type) =>
        type === InstrumentType.OBSERVABLE_GAUGE
          ? AggregationTemporality.DELTA
          : AggregationTemporality.CUMULATIVE,
    });
  }

  // There is nothing to flush or close, because the page is built on request.
  protected override async onForceFlush(): Promise<void> {}
  protected override async onShutdown(): Promise<void> {}
}
