import { randomUUID } from "node:crypto";
import { type AgentOptions } from "node:https";
import { setTimeout as delay } from "node:timers/promises";

import {
  detectResources,
  envDetector,
  type Resource,
  resourceFromAttributes,
} from "@opentelemetry/resources";

import { type Logger } from "../../log.ts";
import { type OtlpTarget } from "../export-config.ts";

// Shared by the trace and metric exporters. Loaded only if one of them is on.

const INSTANCE_ID = randomUUID();
const FLUSH_TIMEOUT_MS = 3_000;

/** Describes this process. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES override the defaults. */
export function createResource(serviceName: string): Resource {
  return resourceFromAttributes({
    "service.name": serviceName,
    "service.namespace": "weir",
    "service.instance.id": INSTANCE_ID,
  }).merge(detectResources({ detectors: [envDetector] }));
}

/** The options of an exporter. Over HTTP it connects directly, although the library would follow HTTP_PROXY, which is often set for a whole machine. */
export function exporterOptions({ url, timeoutMs, tls }: OtlpTarget): {
  readonly url: string;
  readonly timeoutMillis: number;
  readonly httpAgentOptions: AgentOptions;
} {
  return { url, timeoutMillis: timeoutMs, httpAgentOptions: { keepAlive: true, proxyEnv: {}, ...tls } };
}

/** The outcome of one export. Code 0 means success. */
export interface ExportResult {
  readonly code: number;
  readonly error?: Error;
}

/** Returns a function that takes the result of each export, and logs only the start and the end of an outage. */
export function createOutageLog(
  signal: "Span" | "Metric",
  url: string,
  log: Logger,
): (result: ExportResult) => void {
  let isFailing = false;
  return ({ code, error }) => {
    if (code !== 0 && !isFailing)
      log.warn(`${signal} export is failing. Check the collector.`, { url, error });
    if (code === 0 && isFailing) log.info(`${signal} export has recovered`, { url });
    isFailing = code !== 0;
  };
}

/** Waits up to 3 seconds for a final export. Resolves to false if it failed or timed out. */
export function flushedInTime(flushing: Promise<unknown>): Promise<boolean> {
  const flushed = flushing.then(
    () => true,
    () => false,
  );
  return Promise.race([flushed, delay(FLUSH_TIMEOUT_MS, false, { ref: false })]);
}
