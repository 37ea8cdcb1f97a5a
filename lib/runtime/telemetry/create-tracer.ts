import { type TraceExport } from "./export-config.ts";
import { type Tracer, type TracerOptions } from "./tracing.ts";

/**
 * Creates the tracer of this process. Without a target it returns undefined and does not load OpenTelemetry's SDK.
 *
 * Up to 2,048 spans are queued for at most a second and exported in batches of up to 512. A slow or unavailable
 * endpoint loses spans but never delays a request. Failed and dropped spans are counted in weir.trace.spans. Disposing
 * waits up to 3 seconds to send the remaining spans.
 */
export async function createTracer(
  target: TraceExport | undefined,
  options: TracerOptions,
): Promise<Tracer | undefined> {
  if (target === undefined) return undefined;
  const { createOtlpTracer } = await import("./otlp/tracer.ts");
  return createOtlpTracer(target, options);
}
