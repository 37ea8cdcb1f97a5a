import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createSecureServer, createServer } from "node:http2";
import { getCompileCacheDir } from "node:module";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { describe, expect, it, onTestFinished } from "vitest";

import { createCertificate } from "../support/certificate.ts";
import { decodeMetrics, decodeTraces, startOtlpSink } from "./otlp-sink.ts";

// Real processes, because modules load once per process and the exporters read the environment themselves.

/** Loads what the server and the workers load, records a span and a metric, stops, and reports what was loaded. */
const PROGRAM = `
  import { writeSync } from "node:fs";
  import { registerHooks } from "node:module";
  const loaded = [];
  registerHooks({ load: (url, context, next) => (loaded.push(url), next(url, context)) });
  const { runProcess } = await import("#runtime/process.ts");
  if (process.env.LOAD_LAYERS)
    for (const file of ["lib/event-log/tracing.ts", "lib/postgres/db/tx.ts", "server/rpc/rpc.ts", "server/http/http-routes.ts"])
      await import("./" + file);
  // The exporter loads this for its first export. On a busy machine, that can take longer than a shutdown waits.
  if (process.env.OTEL_EXPORTER_OTLP_PROTOCOL === "grpc") await import("@grpc/grpc-js");
  // Keeps the process alive, as a listening socket would.
  setInterval(() => {}, 1000);
  await runProcess({
    name: "test",
    needs: [],
    start({ tracer, telemetry }) {
      tracer?.start("http", { name: "the last", attributes: {} }).end();
      telemetry.count("weir.dead_letters", { reason: "MALFORMED" });
      const hasSdk = loaded.some((url) => /sdk-node|sdk-trace/.test(url));
      const hasExporter = loaded.some((url) => /otlp/.test(url));
      writeSync(2, JSON.stringify({ hasTracer: tracer !== undefined, hasSdk, hasExporter }));
      if (process.env.KEEP_RUNNING) process.stdin.once("data", () => process.kill(process.pid, "SIGTERM"));
      else process.kill(process.pid, "SIGTERM");
      return [];
    },
  });
`;
const ON = { hasTracer: true, hasSdk: true, hasExporter: true };
const OFF = { hasTracer: false, hasSdk: false, hasExporter: false };

function start(env: NodeJS.ProcessEnv) {
  const args = ["--input-type=module", "--eval", PROGRAM];
  const running = promisify(execFile)(process.execPath, args, {
    cwd: join(import.meta.dirname, "../.."),
    env: { NODE_COMPILE_CACHE: getCompileCacheDir(), ...env },
  });
  onTestFinished(() => void running.child.kill("SIGKILL"));
  return running;
}

/** Resolves after the process has exited, so everything that it exports has arrived. */
async function run(env: NodeJS.ProcessEnv): Promise<{ readonly state: unknown; readonly log: string }> {
  const { stdout, stderr } = await start(env);
  return { state: JSON.parse(stderr), log: stdout };
}

it("has no tracer and loads no SDK if no endpoint is set", async () => {
  expect((await run({ LOAD_LAYERS: "1" })).state).toEqual(OFF);
});

it("sends the last spans to WEIR_OTLP_ENDPOINT at shutdown, whatever the OTEL_ variables say", async () => {
  await using sink = await startOtlpSink();
  await using other = await startOtlpSink();
  const { state } = await run({
    WEIR_OTLP_ENDPOINT: sink.url,
    OTEL_EXPORTER_OTLP_ENDPOINT: other.url,
    OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
    OTEL_SDK_DISABLED: "true",
  });
  expect(state).toEqual(ON);
  expect(sink.spans).toMatchObject([{ service: "weir-test", name: "the last" }]);
  expect(other.requests).toEqual([]);
});

describe("with only OTEL_ variables", () => {
  it("sends spans with the given headers and resource, and sends no metrics or logs", async () => {
    await using sink = await startOtlpSink();
    await run({
      OTEL_EXPORTER_OTLP_ENDPOINT: sink.url,
      OTEL_EXPORTER_OTLP_HEADERS: "x-tenant=blue",
      OTEL_SERVICE_NAME: "orders",
      OTEL_RESOURCE_ATTRIBUTES: "deployment.environment.name=staging",
    });
    expect(sink.requests).toMatchObject([{ path: "/v1/traces", headers: { "x-tenant": "blue" } }]);
    expect(sink.spans).toMatchObject([
      {
        service: "orders",
        resource: { "service.namespace": "weir", "deployment.environment.name": "staging" },
      },
    ]);
  });

  it("pushes metrics periodically without loading the tracing SDK", async () => {
    await using sink = await startOtlpSink();
    const running = start({
      KEEP_RUNNING: "1",
      OTEL_EXPORTER_OTLP_ENDPOINT: sink.url,
      OTEL_TRACES_EXPORTER: "none",
      OTEL_METRICS_EXPORTER: "otlp",
      OTEL_METRIC_EXPORT_INTERVAL: "200",
    });
    const { resource, names } = await sink.until(() =>
      sink.requests
        .map(({ body }) => decodeMetrics(body))
        .find((each) => each.names.includes("weir.dead_letters")),
    );
    running.child.stdin?.write("stop");
    expect(names).toContain("process.memory.usage");
    expect(resource).toMatchObject({ "service.name": "weir-test" });
    expect(JSON.parse((await running).stderr)).toEqual({ ...OFF, hasExporter: true });
  });

  it("sends spans and metrics as JSON", async () => {
    await using sink = await startOtlpSink();
    await run({
      OTEL_EXPORTER_OTLP_ENDPOINT: sink.url,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
      OTEL_METRICS_EXPORTER: "otlp",
    });
    expect(sink.requests.map(({ body }): unknown => JSON.parse(body.toString()))).toMatchObject([
      { resourceSpans: [{ scopeSpans: [{ spans: [{ name: "the last" }] }] }] },
      { resourceMetrics: [{ scopeMetrics: [{ scope: { name: "weir" } }] }] },
    ]);
  });

  it("sends spans and metrics over gRPC, with the same resource", async () => {
    const messages: Buffer[] = [];
    await using server = createServer((request, response) => {
      void buffer(request).then((body) => {
        // A gRPC message has a 5-byte prefix. The response is an empty message.
        messages.push(body.subarray(5));
        response.writeHead(200, { "content-type": "application/grpc" });
        response.addTrailers({ "grpc-status": "0" });
        response.end(Buffer.alloc(5));
      });
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { log } = await run({
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: "grpc",
      OTEL_METRICS_EXPORTER: "otlp",
    });
    expect(log).not.toContain('"level":"warn"');
    const { resource, names } = decodeMetrics(messages[1]!);
    expect(names).toContain("weir.dead_letters");
    expect(decodeTraces(messages[0]!)).toMatchObject([{ name: "the last", resource }]);
  });

  it("connects directly, although HTTP_PROXY is set", async () => {
    await using sink = await startOtlpSink();
    await using proxy = await startOtlpSink();
    await run({
      OTEL_EXPORTER_OTLP_ENDPOINT: sink.url,
      OTEL_METRICS_EXPORTER: "otlp",
      HTTP_PROXY: proxy.url,
    });
    expect(proxy.requests).toEqual([]);
    expect(sink.requests.map(({ path }) => path)).toEqual(["/v1/traces", "/v1/metrics"]);
  });

  it("uses the certificates that the variables name, and warns of a file that is missing", async () => {
    const { certificate, key } = createCertificate();
    using folder = mkdtempDisposableSync(join(tmpdir(), "weir-otlp-"));
    const file = join(folder.path, "both.pem");
    writeFileSync(file, `${certificate}\n${key}`);
    const paths: unknown[] = [];
    const tls = { cert: certificate, key, ca: certificate, requestCert: true, allowHTTP1: true };
    await using server = createSecureServer(tls, ({ url, socket }, response) => {
      if ((socket as TLSSocket).authorized) paths.push(url);
      response.end();
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { log } = await run({
      OTEL_EXPORTER_OTLP_ENDPOINT: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
      OTEL_METRICS_EXPORTER: "otlp",
      OTEL_EXPORTER_OTLP_CERTIFICATE: file,
      OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: file,
      OTEL_EXPORTER_OTLP_CLIENT_KEY: file,
      OTEL_EXPORTER_OTLP_METRICS_CERTIFICATE: `${file}.missing`,
    });
    expect(paths).toEqual(["/v1/traces"]);
    expect(log).toContain("OTEL_EXPORTER_OTLP_METRICS_CERTIFICATE is ignored: its file cannot be read");
  });

  it("logs a warning if the collector rejects metrics", async () => {
    await using sink = await startOtlpSink();
    const { log } = await run({
      OTEL_EXPORTER_OTLP_METRICS_ENDPOINT: `${sink.url}/wrong`,
      OTEL_METRICS_EXPORTER: "otlp",
    });
    expect(log).toContain("Metric export is failing");
  });

  it("warns about an unsupported value and still starts", async () => {
    const { state, log } = await run({ OTEL_TRACES_EXPORTER: "zipkin" });
    expect(state).toEqual(OFF);
    expect(log).toContain("OTEL_TRACES_EXPORTER names an unsupported exporter");
  });
});
