import { expect, it } from "vitest";

import { resolveExportConfig } from "#runtime/telemetry/export-config.ts";
import { createTracer } from "#runtime/telemetry/create-tracer.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

import { silentLogger } from "../support/logger.ts";
import { type OtlpSink, startOtlpSink } from "./otlp-sink.ts";

async function startTracer(sink: OtlpSink, sampler: string, ratio?: string): Promise<Tracer> {
  const { traces } = resolveExportConfig(
    { otlpEndpoint: sink.url, sampling: undefined },
    { OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: ratio },
  );
  return (await createTracer(traces, {
    serviceName: sampler,
    telemetry: { count() {} },
    log: silentLogger,
  }))!;
}

function request(tracer: Tracer, flags?: "00" | "01"): Span | undefined {
  const traceParent = flags && `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-${flags}`;
  return tracer.start("http", {
    name: "GET /",
    attributes: {},
    parent: { traceParent, traceState: undefined },
  });
}

it.each([
  ["parentbased_always_on", { root: true, sampled: true, unsampled: false }],
  ["parentbased_always_off", { root: false, sampled: true, unsampled: false }],
  ["always_on", { root: true, sampled: true, unsampled: true }],
  ["always_off", { root: false, sampled: false, unsampled: false }],
])("%s records %j", async (sampler, expected) => {
  await using sink = await startOtlpSink();
  await using tracer = await startTracer(sink, sampler);
  const records = (flags?: "00" | "01"): boolean => request(tracer, flags) !== undefined;
  expect({ root: records(), sampled: records("01"), unsampled: records("00") }).toEqual(expected);
});

it("traceidratio records some of the traces, each of them completely", async () => {
  await using sink = await startOtlpSink();
  await using tracer = await startTracer(sink, "traceidratio", "0.25");
  const roots = Array.from({ length: 4_000 }, () => request(tracer)).filter((span) => span !== undefined);
  // The mean is 1,000 and the standard deviation 27.
  expect(roots.length).toBeGreaterThan(750);
  expect(roots.length).toBeLessThan(1_250);
  const children = roots.map(({ context }) =>
    tracer.start("publish", { name: "send", attributes: {}, parent: context }),
  );
  expect(children).not.toContain(undefined);
});

it("keeps two tracers of one process apart", async () => {
  await using first = await startOtlpSink();
  await using second = await startOtlpSink();
  {
    await using one = await startTracer(first, "always_on");
    await using two = await startTracer(second, "parentbased_always_on");
    request(one)?.end();
    request(two)?.end();
  }
  expect(first.spans).toMatchObject([{ service: "always_on" }]);
  expect(second.spans).toMatchObject([{ service: "parentbased_always_on" }]);
});
