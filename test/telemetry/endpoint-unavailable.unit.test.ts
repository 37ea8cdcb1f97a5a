import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { afterEach, beforeEach, expect, it } from "vitest";

import { resolveExportConfig } from "#runtime/telemetry/export-config.ts";
import { createTracer } from "#runtime/telemetry/create-tracer.ts";
import { type Tracer } from "#runtime/telemetry/tracing.ts";

import { silentLogger } from "../support/logger.ts";

let stack = new AsyncDisposableStack();
beforeEach(() => void (stack = new AsyncDisposableStack()));
afterEach(() => stack.disposeAsync());

/** Starts an endpoint that responds with its current `status`, or never if that is undefined. */
async function startEndpoint(status: number | undefined) {
  const endpoint = { url: "", status };
  const server = createServer((request, response) => {
    request.resume();
    if (endpoint.status !== undefined) response.writeHead(endpoint.status).end();
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  stack.defer(async () => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  });
  endpoint.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return endpoint;
}

/** Creates a tracer and captures its counts and log messages. */
async function createWatchedTracer(otlpEndpoint: string) {
  const counts = { exported: 0, failed: 0, dropped: 0 };
  const logged: string[] = [];
  let changed = Promise.withResolvers<void>();
  const change = (): void => {
    changed.resolve();
    changed = Promise.withResolvers();
  };
  const capture = (message: string): void => void logged.push(message);
  const { traces } = resolveExportConfig({ otlpEndpoint, sampling: 1 }, {});
  const tracer = await createTracer(traces, {
    serviceName: "test",
    log: { ...silentLogger, info: capture, warn: capture },
    telemetry: {
      count(_name, labels, by = 1) {
        const { outcome } = labels as { readonly outcome: keyof typeof counts };
        counts[outcome] += by;
        change();
      },
    },
  });
  if (tracer === undefined) throw new Error("There is no tracer");
  const until = async (condition: () => boolean): Promise<void> => {
    while (!condition()) await changed.promise;
  };
  return { tracer: stack.use(tracer), counts, logged, until };
}

function makeSpans(tracer: Tracer, count: number): void {
  for (let i = 0; i < count; i++) tracer.start("http", { name: "GET /", attributes: {} })?.end();
}

it("logs the start and end of an outage once each, and counts the lost spans", async () => {
  const endpoint = await startEndpoint(400);
  const { tracer, counts, logged, until } = await createWatchedTracer(endpoint.url);
  makeSpans(tracer, 1_024);
  await until(() => counts.failed === 1_024);
  expect(logged).toEqual(["Span export is failing. Check the collector."]);

  endpoint.status = 200;
  makeSpans(tracer, 1_024);
  await until(() => counts.exported === 1_024);
  expect(logged).toEqual(["Span export is failing. Check the collector.", "Span export has recovered"]);
  expect(counts.dropped).toBe(0);
});

it("drops spans beyond the queue's capacity while the endpoint does not respond", async () => {
  const endpoint = await startEndpoint(undefined);
  const { tracer, counts } = await createWatchedTracer(endpoint.url);
  makeSpans(tracer, 10_000);
  // One export is in flight, and the queue is full behind it.
  expect(counts).toEqual({ exported: 0, failed: 0, dropped: 10_000 - 512 - 2_048 });
  endpoint.status = 400;
});
