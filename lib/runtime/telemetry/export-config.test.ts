import { expect, it } from "vitest";

import { type Environment } from "../config.ts";
import { resolveExportConfig } from "./export-config.ts";

const UNSET = { otlpEndpoint: undefined, sampling: undefined };
const COLLECTOR = { OTEL_EXPORTER_OTLP_ENDPOINT: "http://collector:4318/" };

it.each<[Environment, traces: string | undefined, metrics: string | undefined]>([
  [{}, undefined, undefined],
  [{ OTEL_SERVICE_NAME: "orders", OTEL_EXPORTER_OTLP_ENDPOINT: " " }, undefined, undefined],
  [COLLECTOR, "http://collector:4318/v1/traces", undefined],
  [{ ...COLLECTOR, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "https://spans/in" }, "https://spans/in", undefined],
  [{ ...COLLECTOR, OTEL_TRACES_EXPORTER: "none", OTEL_METRICS_EXPORTER: "prometheus" }, undefined, undefined],
  [{ ...COLLECTOR, OTEL_METRICS_EXPORTER: "otlp", OTEL_SDK_DISABLED: "TRUE" }, undefined, undefined],
  [{ OTEL_TRACES_EXPORTER: "otlp" }, "http://localhost:4318/v1/traces", undefined],
  [{ OTEL_METRICS_EXPORTER: "prometheus, otlp" }, undefined, "http://localhost:4318/v1/metrics"],
  [{ OTEL_TRACES_EXPORTER: "otlp", OTEL_EXPORTER_OTLP_PROTOCOL: "grpc" }, "http://localhost:4317", undefined],
  [
    { OTEL_EXPORTER_OTLP_ENDPOINT: "c:4317", OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: "grpc" },
    "c:4317",
    undefined,
  ],
])("with %j sends traces to %s and metrics to %s", (env, traces, metrics) => {
  const config = resolveExportConfig(UNSET, env);
  expect([config.traces?.url, config.metrics?.url, config.warnings]).toEqual([traces, metrics, []]);
});

it("gives Weir's settings precedence", () => {
  const env = {
    ...COLLECTOR,
    OTEL_EXPORTER_OTLP_PROTOCOL: "grpc",
    OTEL_TRACES_EXPORTER: "none",
    OTEL_TRACES_SAMPLER: "always_off",
    OTEL_METRICS_EXPORTER: "otlp",
  };
  expect(resolveExportConfig({ otlpEndpoint: "http://weir", sampling: 0.5 }, env)).toMatchObject({
    traces: {
      protocol: "http/protobuf",
      url: "http://weir/v1/traces",
      sampling: { ratio: 0.5, parentBased: true },
    },
    metrics: { protocol: "http/protobuf", url: "http://weir/v1/metrics" },
  });
});

it("reads the sampler's argument, the timeout and the interval", () => {
  const env = {
    ...COLLECTOR,
    OTEL_TRACES_SAMPLER: "parentbased_traceidratio",
    OTEL_TRACES_SAMPLER_ARG: "0.05",
    OTEL_EXPORTER_OTLP_TIMEOUT: "2000",
    OTEL_EXPORTER_OTLP_METRICS_TIMEOUT: "9000",
    OTEL_METRICS_EXPORTER: "otlp",
    OTEL_METRIC_EXPORT_INTERVAL: "15000",
  };
  expect(resolveExportConfig(UNSET, env)).toMatchObject({
    traces: { timeoutMs: 2_000, sampling: { ratio: 0.05, parentBased: true } },
    metrics: { timeoutMs: 9_000, intervalMs: 15_000 },
  });
});

it.each([
  ["OTEL_TRACES_SAMPLER", "xray"],
  ["OTEL_TRACES_SAMPLER_ARG", "1.5"],
  ["OTEL_EXPORTER_OTLP_PROTOCOL", "thrift"],
  ["OTEL_EXPORTER_OTLP_TIMEOUT", "5s"],
  ["OTEL_METRICS_EXPORTER", "statsd"],
  ["OTEL_SDK_DISABLED", "yes"],
])("warns about %s=%s and uses the default", (name, value) => {
  const env = { ...COLLECTOR, OTEL_TRACES_SAMPLER: "parentbased_traceidratio" };
  expect(resolveExportConfig(UNSET, { ...env, [name]: value })).toEqual({
    ...resolveExportConfig(UNSET, env),
    warnings: [expect.stringContaining(`${name} `)],
  });
});

it("exports nothing to an invalid endpoint, and keeps its value out of the warning", () => {
  const env = { OTEL_EXPORTER_OTLP_ENDPOINT: "alice:hunter2@collector", OTEL_METRICS_EXPORTER: "otlp" };
  expect(resolveExportConfig(UNSET, env)).toEqual({
    traces: undefined,
    metrics: undefined,
    warnings: [
      "OTEL_EXPORTER_OTLP_ENDPOINT must be a URL that begins with http:// or https://. Nothing is exported to it.",
    ],
  });
});
