import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";

import {
  detectResources,
  envDetector,
  type Resource,
  resourceFromAttributes,
} from "@opentelemetry/resources";

import { type Logger } from "../../log.ts";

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
