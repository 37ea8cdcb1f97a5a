import { afterAll, beforeAll, expect, it } from "vitest";

import { type ConsumerHandler, type ReceivedRecord } from "#event-log/log.ts";
import { traceHandler } from "#event-log/tracing.ts";
import { resolveExportConfig } from "#runtime/telemetry/export-config.ts";
import { createTracer } from "#runtime/telemetry/create-tracer.ts";

import { silentLogger } from "../support/logger.ts";
import { type OtlpSink, type ReceivedSpan, startOtlpSink } from "./otlp-sink.ts";

// Calls the handler directly, because a real broker cannot be forced to deliver particular records in one batch.

let sink: OtlpSink;
const stack = new AsyncDisposableStack();
beforeAll(async () => void (sink = stack.use(await startOtlpSink())));
afterAll(() => stack.disposeAsync());

const A = { trace: "a".repeat(32), span: "1".repeat(16) };
const B = { trace: "b".repeat(32), span: "2".repeat(16) };
const [SAMPLED, UNSAMPLED] = ["01", "00"];
const PARTITION = { topic: "events", partition: 7 };

function recordOf(traceParent: string | undefined, index: number): ReceivedRecord {
  return {
    ...PARTITION,
    offset: 40n + BigInt(index),
    key: null,
    value: null,
    timestamp: 0,
    headers: traceParent === undefined ? [] : [["traceparent", Buffer.from(traceParent)]],
  };
}

/** Returns the spans for one batch whose records have these trace contexts. */
async function spansOf(
  traceParents: readonly (string | undefined)[],
  records: ConsumerHandler["records"] = async () => {},
): Promise<readonly ReceivedSpan[]> {
  const before = sink.spans.length;
  const { traces } = resolveExportConfig(
    { otlpEndpoint: sink.url, sampling: 1 },
    { OTEL_EXPORTER_OTLP_TIMEOUT: "60000" },
  );
  const tracer = await createTracer(traces, {
    serviceName: "test",
    telemetry: { count() {} },
    log: silentLogger,
  });
  const handler = traceHandler(
    { assigned: async () => 0n, records, skipped: async () => {}, revoked() {} },
    "group",
    tracer,
  );
  const { signal } = new AbortController();
  await handler.records(PARTITION, traceParents.map(recordOf), signal).catch(() => undefined);
  await tracer?.[Symbol.asyncDispose]();
  return sink.spans.slice(before);
}

const context = ({ trace, span }: typeof A, flags = SAMPLED): string => `00-${trace}-${span}-${flags}`;
const link = ({ trace, span }: typeof A) => ({ traceId: trace, spanId: span });

it("starts a new trace if its records belong to several, and links to each sampled record", async () => {
  const spans = await spansOf([context(A), undefined, context(B, UNSAMPLED), "not a traceparent"]);
  expect(spans).toHaveLength(1);
  const [span] = spans;
  expect(span).toMatchObject({
    kind: "CONSUMER",
    parentSpanId: "",
    links: [link(A)],
    attributes: {
      "messaging.destination.name": "events",
      "messaging.destination.partition.id": "7",
      "messaging.consumer.group.name": "group",
      "messaging.batch.message_count": 4,
      "kafka.offset": 40,
    },
  });
  expect([A.trace, B.trace]).not.toContain(span?.traceId);
});

it("joins the trace if all its records belong to the same one", async () => {
  const other = { ...A, span: "3".repeat(16) };
  const [span] = await spansOf([context(A), context(other)]);
  expect(span).toMatchObject({ traceId: A.trace, parentSpanId: A.span, links: [link(A), link(other)] });
});

it("has no span if no record is sampled, whatever the ratio", async () => {
  const batches: string[] = [];
  const handle: ConsumerHandler["records"] = async (_, records) => void batches.push(`${records.length}`);
  expect(await spansOf([context(A, UNSAMPLED), context(B, UNSAMPLED)], handle)).toEqual([]);
  expect(await spansOf([undefined], handle)).toEqual([]);
  expect(batches).toEqual(["2", "1"]);
});

it("links every record of the largest batch", async () => {
  const traceParents = Array.from(
    { length: 10_000 },
    (_, index) => `00-${String(index + 1).padStart(32, "0")}-${A.span}-01`,
  );
  const before = sink.spans.length;
  await spansOf(traceParents);
  // Exporting this span can take longer than a tracer waits when it is disposed of.
  const span = await sink.until((spans) => spans[before]);
  expect(span.links).toHaveLength(10_000);
});

it("records the error type if the handler fails", async () => {
  const [span] = await spansOf([context(A)], () => Promise.reject(new RangeError("no")));
  expect(span).toMatchObject({ isError: true, attributes: { "error.type": "RangeError" } });
});
