import { OTLPMetricExporter as GrpcExporter } from "@opentelemetry/exporter-metrics-otlp-grpc";
import { OTLPMetricExporter as JsonExporter } from "@opentelemetry/exporter-metrics-otlp-http";
import { OTLPMetricExporter as ProtobufExporter } from "@opentelemetry/exporter-metrics-otlp-proto";
import {
  AggregationTemporality,
  InstrumentType,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";

import { type MetricExport } from "../export-config.ts";
import { type Logger } from "../../log.ts";
import { createOutageLog, createResource, exporterOptions, flushedInTime } from "./otlp.ts";
import { type MetricPush } from "../../telemetry.ts";

const EXPORTERS = { "http/protobuf": ProtobufExporter, "http/json": JsonExporter, grpc: GrpcExporter };

/** Creates a reader that pushes all metrics to an OTLP endpoint periodically, and once more at shutdown. */
export function createMetricPush(target: MetricExport, serviceName: string, log: Logger): MetricPush {
  const { protocol, url, intervalMs } = target;
  const exporter = new EXPORTERS[protocol](exporterOptions(target));
  const logOutage = createOutageLog("Metric", url, log);
  const reader = new PeriodicExportingMetricReader({
    exportIntervalMillis: intervalMs,
    exporter: {
      export: (metrics, done) =>
        exporter.export(metrics, (result) => {
          logOutage(result);
          done(result);
        }),
      // With cumulative gauges the SDK would keep sending the last value of labels that are no longer observed.
      selectAggregationTemporality: (type) =>
        type === InstrumentType.OBSERVABLE_GAUGE
          ? AggregationTemporality.DELTA
          : exporter.selectAggregationTemporality(type),
      forceFlush: () => exporter.forceFlush(),
      shutdown: () => exporter.shutdown(),
    },
  });
  return {
    reader,
    resource: createResource(serviceName),
    async flush(shutdown) {
      if (!(await flushedInTime(shutdown))) log.warn("The last metrics could not be sent");
    },
  };
}
