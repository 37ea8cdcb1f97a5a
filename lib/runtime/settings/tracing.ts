import { ratio, url } from "./schemas.ts";
import { type ConfigOf, defineGroup } from "./setting.ts";

/** Weir's own tracing settings. export-config.ts combines them with the OTEL_ variables. */
export const TRACING = defineGroup({
  title: "Tracing (every process)",
  settings: {
    /** Undefined if the OTEL_ variables decide. */
    otlpEndpoint: {
      name: "WEIR_OTLP_ENDPOINT",
      schema: url("http:", "https:"),
      unit: "URL",
      description:
        "The base URL of an OTLP collector, such as http://127.0.0.1:4318. Turns tracing on: spans are sent to /v1/traces as protobuf over HTTP. If unset, the OTEL_ variables decide, and without them tracing is off.",
    },
    /** From 0 to 1. Undefined if the OTEL_ variables decide. */
    sampling: {
      name: "WEIR_TRACE_SAMPLING",
      schema: ratio,
      unit: "0 to 1",
      description:
        "The fraction of new traces to record. A request with a traceparent is recorded if its sampled flag is set. If unset, OTEL_TRACES_SAMPLER decides, and without it all new traces are recorded.",
    },
  },
});

/** The values of {@link TRACING}. */
export type TracingConfig = ConfigOf<typeof TRACING>;
