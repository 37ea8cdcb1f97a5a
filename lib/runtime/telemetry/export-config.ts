import { readFileSync } from "node:fs";

import { DAY_MS } from "#core/time-units.ts";

import { urlProblem } from "../settings/schemas.ts";
import { type TracingConfig } from "../settings/tracing.ts";

/** The OTLP transports, named as in OTEL_EXPORTER_OTLP_PROTOCOL. */
export type OtlpProtocol = (typeof PROTOCOLS)[number];

/** Where one signal is sent. The exporters read headers and compression from the environment themselves. */
export interface OtlpTarget {
  readonly protocol: OtlpProtocol;
  /** The full URL. For HTTP it includes the signal's path. */
  readonly url: string;
  readonly timeoutMs: number;
  /** The PEM files for HTTPS. The exporters for gRPC read them themselves. */
  readonly tls: Readonly<Record<"ca" | "cert" | "key", Buffer | undefined>>;
}

/** Which traces are recorded. */
export interface Sampling {
  /** The fraction of traces to record, from 0 to 1. */
  readonly ratio: number;
  /** If true, the sampled flag of an incoming traceparent decides, and the ratio applies only to new traces. */
  readonly parentBased: boolean;
}

/** How spans are exported. */
export interface TraceExport extends OtlpTarget {
  readonly sampling: Sampling;
}

/** How metrics are pushed, in addition to being served at /metrics. */
export interface MetricExport extends OtlpTarget {
  readonly intervalMs: number;
}

/** What a process exports over OTLP. A signal is undefined if it is off. */
export interface ExportConfig {
  readonly traces: TraceExport | undefined;
  readonly metrics: MetricExport | undefined;
  /** One message for each OTEL_ variable with an unusable value. */
  readonly warnings: readonly string[];
}

const PROTOCOLS = ["http/protobuf", "http/json", "grpc"] as const;
const SAMPLERS = [
  "parentbased_always_on",
  "parentbased_always_off",
  "parentbased_traceidratio",
  "always_on",
  "always_off",
  "traceidratio",
] as const;
const DEFAULT_TIMEOUT_MS = 5_000;
const DEFAULT_INTERVAL_MS = 60_000;
const MAX_MS = DAY_MS;

type Signal = "TRACES" | "METRICS";

/**
 * Combines Weir's tracing settings with the standard OTEL_ variables. Weir's settings take precedence.
 *
 * As the OpenTelemetry specification requires, an unusable OTEL_ value is a warning, not an error. These variables are
 * often set for a whole cluster, with values meant for other programs.
 */
export function resolveExportConfig(
  settings: TracingConfig,
  env: Readonly<Record<string, string | undefined>>,
): ExportConfig {
  const warnings = new Set<string>();
  const read = createReader(env, (warning) => warnings.add(warning));
  const isDisabled = read.oneOf("OTEL_SDK_DISABLED", ["true", "false"]) === "true";
  const wantsTraces = settings.otlpEndpoint !== undefined || (!isDisabled && requestsTraces(read));
  const traces = wantsTraces ? targetOf("TRACES", settings, read) : undefined;
  const wantsMetrics = !isDisabled && requestsOtlp("METRICS", read);
  const metrics = wantsMetrics ? targetOf("METRICS", settings, read) : undefined;
  return {
    traces: traces && { ...traces, sampling: samplingOf(settings, read) },
    metrics: metrics && {
      ...metrics,
      intervalMs: read.number("OTEL_METRIC_EXPORT_INTERVAL", 1, MAX_MS) ?? DEFAULT_INTERVAL_MS,
    },
    warnings: [...warnings],
  };
}

/** The specification exports to localhost by default. Weir requires an endpoint or an explicit exporter. */
function requestsTraces(read: Reader): boolean {
  if (read.text("OTEL_TRACES_EXPORTER") !== undefined) return requestsOtlp("TRACES", read);
  return read.text(otlpVariable("TRACES", "ENDPOINT", read)) !== undefined;
}

function requestsOtlp(signal: Signal, read: Reader): boolean {
  const name = `OTEL_${signal}_EXPORTER`;
  const exporters = (read.text(name) ?? "none").split(",").map((each) => each.trim().toLowerCase());
  // "prometheus" needs no action: /metrics is always served.
  const supported = signal === "METRICS" ? ["otlp", "prometheus", "none"] : ["otlp", "none"];
  if (exporters.some((each) => !supported.includes(each)))
    read.warn(`${name} names an unsupported exporter, which is ignored. Use one of ${supported.join(", ")}.`);
  return exporters.includes("otlp") && !exporters.includes("none");
}

function targetOf(signal: Signal, { otlpEndpoint }: TracingConfig, read: Reader): OtlpTarget | undefined {
  const timeoutMs = read.number(otlpVariable(signal, "TIMEOUT", read), 1, MAX_MS) ?? DEFAULT_TIMEOUT_MS;
  const withPath = (base: string): string => `${base.replace(/\/+$/, "")}/v1/${signal.toLowerCase()}`;
  const pem = (option: string): Buffer | undefined => read.file(otlpVariable(signal, option, read));
  const tls = { ca: pem("CERTIFICATE"), cert: pem("CLIENT_CERTIFICATE"), key: pem("CLIENT_KEY") };
  if (otlpEndpoint !== undefined)
    return { protocol: "http/protobuf", url: withPath(otlpEndpoint), timeoutMs, tls };

  const protocol = read.oneOf(otlpVariable(signal, "PROTOCOL", read), PROTOCOLS) ?? "http/protobuf";
  const name = otlpVariable(signal, "ENDPOINT", read);
  const endpoint = read.text(name) ?? `http://localhost:${protocol === "grpc" ? 4317 : 4318}`;
  // gRPC also accepts host:port.
  const url = protocol === "grpc" && !endpoint.includes("://") ? `https://${endpoint}` : endpoint;
  const problem = urlProblem(url, ["http:", "https:"]);
  if (problem !== undefined) {
    read.warn(`${name} ${problem}. Nothing is exported to it.`);
    return undefined;
  }
  const isBase = protocol !== "grpc" && name === "OTEL_EXPORTER_OTLP_ENDPOINT";
  return { protocol, url: isBase ? withPath(endpoint) : endpoint, timeoutMs, tls };
}

/** The name of the signal's own variable if that is set, otherwise of the variable shared by all signals. */
function otlpVariable(signal: Signal, option: string, read: Reader): string {
  const own = `OTEL_EXPORTER_OTLP_${signal}_${option}`;
  return read.text(own) === undefined ? `OTEL_EXPORTER_OTLP_${option}` : own;
}

function samplingOf({ sampling }: TracingConfig, read: Reader): Sampling {
  if (sampling !== undefined) return { ratio: sampling, parentBased: true };
  const sampler = read.oneOf("OTEL_TRACES_SAMPLER", SAMPLERS) ?? "parentbased_always_on";
  const parentBased = sampler.startsWith("parentbased_");
  if (sampler.endsWith("traceidratio"))
    return { ratio: read.number("OTEL_TRACES_SAMPLER_ARG", 0, 1) ?? 1, parentBased };
  return { ratio: sampler.endsWith("always_on") ? 1 : 0, parentBased };
}

/** Reads variables. Each method returns undefined if the variable is unset, empty or invalid. */
interface Reader {
  text(name: string): string | undefined;
  oneOf<const T extends string>(name: string, allowed: readonly T[]): T | undefined;
  number(name: string, min: number, max: number): number | undefined;
  file(name: string): Buffer | undefined;
  warn(message: string): void;
}

function createReader(env: Readonly<Record<string, string | undefined>>, warn: Reader["warn"]): Reader {
  const text = (name: string): string | undefined => {
    const value = env[name]?.trim();
    return value === "" ? undefined : value;
  };
  return {
    text,
    warn,
    oneOf(name, allowed) {
      const value = text(name)?.toLowerCase();
      const found = allowed.find((each) => each === value);
      if (value !== undefined && found === undefined)
        warn(`${name} is ignored: it must be one of ${allowed.join(", ")}.`);
      return found;
    },
    number(name, min, max) {
      if (text(name) === undefined) return undefined;
      const value = Number(text(name));
      if (value >= min && value <= max) return value;
      warn(`${name} is ignored: it must be a number from ${min} to ${max}.`);
      return undefined;
    },
    file(name) {
      const path = text(name);
      try {
        return path === undefined ? undefined : readFileSync(path);
      } catch (error) {
        warn(`${name} is ignored: its file cannot be read (${(error as NodeJS.ErrnoException).code}).`);
        return undefined;
      }
    },
  };
}
