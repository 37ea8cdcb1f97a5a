import { once } from "node:events";
import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import { afterEach, describe, expect, it, vi } from "vitest";
import { ErrorInfoSchema, RetryInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { Health } from "#gen/health/v1/health_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { callerOf } from "../../../server/auth/auth.ts";
import { toConnectError } from "../../../server/rpc/errors.ts";
import { shuttingDown } from "../../../server/http/serving.ts";
import {
  createToken,
  type RpcServer,
  type RpcServerOptions,
  startRpcServer,
} from "../../support/rpc-server.ts";

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

async function start(options: RpcServerOptions): Promise<RpcServer> {
  return stack.use(await startRpcServer(options));
}

type Protocol = "Connect, HTTP/1.1" | "Connect, HTTP/2" | "gRPC" | "gRPC-Web, HTTP/1.1" | "gRPC-Web, HTTP/2";

const PROTOCOLS: readonly Protocol[] = [
  "Connect, HTTP/1.1",
  "Connect, HTTP/2",
  "gRPC",
  "gRPC-Web, HTTP/1.1",
  "gRPC-Web, HTTP/2",
];

function transportOf(protocol: Protocol, baseUrl: string): Transport {
  switch (protocol) {
    case "Connect, HTTP/1.1":
      return createConnectTransport({ baseUrl, httpVersion: "1.1" });
    case "Connect, HTTP/2":
      return createConnectTransport({ baseUrl, httpVersion: "2" });
    case "gRPC":
      return createGrpcTransport({ baseUrl });
    case "gRPC-Web, HTTP/1.1":
      return createGrpcWebTransport({ baseUrl, httpVersion: "1.1" });
    case "gRPC-Web, HTTP/2":
      return createGrpcWebTransport({ baseUrl, httpVersion: "2" });
  }
}

async function authorization(
  scope = "events.write events.read",
): Promise<{ headers: { authorization: string } }> {
  return { headers: { authorization: `Bearer ${await createToken(scope)}` } };
}

/** The error that a call fails with. */
async function rejectionOf(
  call: Promise<unknown>,
): Promise<{ code: string; reason: string; error: ConnectError }> {
  const error = await call.then(
    (response) => expect.fail(`succeeded with ${JSON.stringify(response)}`),
    (reason: unknown) => ConnectError.from(reason),
  );
  return { code: Code[error.code], reason: error.findDetails(ErrorInfoSchema)[0]?.reason ?? "none", error };
}

const never = new Promise<never>(() => undefined);

describe.each(PROTOCOLS)("%s", (protocol) => {
  it("passes the token's principal to the handler", async () => {
    const { url } = await start({
      routes: (router) =>
        router.service(SearchService, {
          getEvent: (_, context) => ({ event: { name: callerOf(context).principal } }),
        }),
    });
    const client = createClient(SearchService, transportOf(protocol, url));
    const { event } = await client.getEvent({ name: "x" }, await authorization());
    expect(event?.name).toBe("alice");
  });

  it("rejects a missing token, an invalid one, and a missing scope", async () => {
    let called = 0;
    const { url, telemetry } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent: () => {
            called += 1;
            return { valid: true };
          },
        }),
    });
    const client = createClient(IngestService, transportOf(protocol, url));
    const missing = await rejectionOf(client.validateEvent({}));
    expect(missing).toMatchObject({ code: "Unauthenticated", reason: "TOKEN_MISSING" });
    expect(missing.error.metadata.get("www-authenticate")).toBe('Bearer realm="weir"');
    const bad = await rejectionOf(client.validateEvent({}, { headers: { authorization: "Bearer a.b.c" } }));
    expect(bad).toMatchObject({ code: "Unauthenticated", reason: "TOKEN_INVALID" });
    const wrongScope = await rejectionOf(client.validateEvent({}, await authorization("events.read")));
    expect(wrongScope).toMatchObject({ code: "PermissionDenied", reason: "SCOPE_MISSING" });
    expect(wrongScope.error.rawMessage).toContain("events.write");
    expect(called).toBe(0);
    const { body } = await telemetry.page();
    const labels = 'method="weir.v1.IngestService/ValidateEvent"';
    expect(body).toContain(`weir_request_refusals_total{${labels},reason="SCOPE_MISSING"} 1`);
    expect(body).toMatch(new RegExp(`weir_request_duration\\w*_count{${labels},code="unauthenticated"} 2\n`));
  });

  /** Call options with a timeout far above the server's limit. */
  async function withHugeTimeout(): Promise<{ headers: Record<string, string> }> {
    const timeout = protocol.startsWith("gRPC")
      ? { "grpc-timeout": "9999999S" }
      : { "connect-timeout-ms": "999999999" };
    return { headers: { ...(await authorization()).headers, ...timeout } };
  }

  it("applies the default deadline, and clamps one that is too long", async () => {
    const HOUR = 3_600_000;
    const hours: number[] = [];
    const { url } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent(_, { timeoutMs }) {
            hours.push(Math.round((timeoutMs() ?? 0) / HOUR));
            return {};
          },
        }),
      deadlines: { defaultMs: 2 * HOUR, maxMs: 3 * HOUR },
    });
    const client = createClient(IngestService, transportOf(protocol, url));
    for (const options of [await authorization(), await withHugeTimeout()])
      await client.validateEvent({}, options);
    expect(hours).toEqual([2, 3]);
  });

  it("enforces the deadline even if the handler ignores its signal", async () => {
    const { url, telemetry } = await start({
      routes: (router) => router.service(IngestService, { validateEvent: () => never }),
      deadlines: { defaultMs: 50, maxMs: 100 },
    });
    const client = createClient(IngestService, transportOf(protocol, url));
    for (const options of [await authorization(), await withHugeTimeout()]) {
      const rejection = await rejectionOf(client.validateEvent({}, options));
      expect(rejection).toMatchObject({ code: "DeadlineExceeded", reason: "DEADLINE_EXCEEDED" });
    }
    expect((await telemetry.page()).body).toContain('code="deadline_exceeded"} 2');
  });

  it("returns the handler's own error if it reacts to the signal", async () => {
    // The deadline must not pass before the handler is called.
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    stack.defer(() => void vi.useRealTimers());
    const { url } = await start({
      routes: (router) =>
        router.service(IngestService, {
          async createEvent(_, { signal }) {
            setImmediate(() => vi.advanceTimersByTime(100));
            await once(signal, "abort");
            throw toConnectError({
              code: Code.Unavailable,
              reason: "PUBLISH_OUTCOME_UNKNOWN",
              message: "",
              retryAfterMs: 1,
            });
          },
        }),
      deadlines: { defaultMs: 100 },
    });
    const client = createClient(IngestService, transportOf(protocol, url));
    const rejection = await rejectionOf(client.createEvent({}, await authorization()));
    expect(rejection).toMatchObject({ code: "Unavailable", reason: "PUBLISH_OUTCOME_UNKNOWN" });
    expect(rejection.error.findDetails(RetryInfoSchema)).toHaveLength(1);
  });

  it("hides an unexpected error behind a correlation id and logs it", async () => {
    const { url, errors } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent: () => {
            throw new TypeError("the password is hunter2");
          },
        }),
    });
    const client = createClient(IngestService, transportOf(protocol, url));
    const { code, reason, error } = await rejectionOf(client.validateEvent({}, await authorization()));
    expect({ code, reason }).toEqual({ code: "Internal", reason: "INTERNAL" });
    expect(JSON.stringify([error, error.message, [...error.metadata]])).not.toContain("hunter2");
    const id = error.findDetails(ErrorInfoSchema)[0]?.metadata["correlationId"];
    expect(errors).toMatchObject([{ correlationId: id, method: "weir.v1.IngestService/ValidateEvent" }]);
    expect(errors[0]?.["error"]).toBeInstanceOf(TypeError);
  });

  it("limits the message size", async () => {
    const { url } = await start({
      routes: (router) => router.service(SearchService, { getEvent: () => ({}) }),
      readLimitBytes: 2_000,
    });
    const client = createClient(SearchService, transportOf(protocol, url));
    const options = await authorization();
    await client.getEvent({ name: "x".repeat(1_500) }, options);
    const rejection = await rejectionOf(client.getEvent({ name: "x".repeat(2_000) }, options));
    expect(rejection).toMatchObject({ code: "ResourceExhausted", reason: "MESSAGE_TOO_LARGE" });
    expect(rejection.error.findDetails(ErrorInfoSchema)[0]?.metadata).toMatchObject({
      limit: "2000",
      unit: "bytes",
    });
    expect(rejection.error.rawMessage).toMatch(/^The message .* limit of 2000 bytes\.$/);
  });

  it("gives a reason for an unimplemented method", async () => {
    const { url } = await start({ routes: (router) => router.service(SearchService, {}) });
    const options = await authorization();
    const bare = await rejectionOf(
      createClient(SearchService, transportOf(protocol, url)).getEvent({}, options),
    );
    expect(bare).toMatchObject({ code: "Unimplemented", reason: "UNIMPLEMENTED" });
    const unknown = createClient(IngestService, transportOf(protocol, url));
    expect(await rejectionOf(unknown.validateEvent({}, options))).toMatchObject({ code: "Unimplemented" });
  });

  it("limits open streams and ends them when the server stops", async () => {
    let released = 0;
    const { url, rpc, streamsEnd } = await start({
      routes: (router) =>
        router.service(Health, {
          async *watch(_, { signal }) {
            signal.addEventListener("abort", () => (released += 1));
            yield { status: 1 };
            await never;
          },
        }),
      // Methods that need no token get a tenth of these.
      maxStreams: 20,
    });
    const client = createClient(Health, transportOf(protocol, url));
    const open = async (signal?: AbortSignal): Promise<AsyncIterator<unknown>> => {
      const stream = client.watch({}, signal && { signal })[Symbol.asyncIterator]();
      await stream.next();
      return stream;
    };
    const first = await open();
    const leaving = new AbortController();
    const second = await open(leaving.signal);
    const third = await rejectionOf(open());
    expect(third).toMatchObject({ code: "Unavailable", reason: "STREAM_CAPACITY" });
    expect(third.error.findDetails(RetryInfoSchema)).toHaveLength(1);
    expect(third.error.findDetails(ErrorInfoSchema)[0]?.metadata).toMatchObject({ limit: "2" });

    leaving.abort();
    await rejectionOf(second.next());
    await expect.poll(() => rpc.streams).toBe(1);
    expect(released).toBe(1);

    const ended = rejectionOf(first.next());
    streamsEnd.abort(shuttingDown());
    expect(await ended).toMatchObject({ code: "Unavailable", reason: "SHUTTING_DOWN" });
    await expect.poll(() => rpc.streams).toBe(0);
    expect(released).toBe(2);
  });

  it("fails in-flight calls when the drain ends", async () => {
    const called = Promise.withResolvers<void>();
    const { url, shutdown } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent: () => {
            called.resolve();
            return never;
          },
        }),
    });
    const call = rejectionOf(
      createClient(IngestService, transportOf(protocol, url)).validateEvent({}, await authorization()),
    );
    await called.promise;
    shutdown.abort(shuttingDown());
    expect(await call).toMatchObject({ code: "Unavailable", reason: "SHUTTING_DOWN" });
  });

  it("aborts the signal when the client disconnects", async () => {
    const called = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<void>();
    const { url, telemetry } = await start({
      routes: (router) =>
        router.service(IngestService, {
          validateEvent: (_, { signal }) => {
            signal.addEventListener("abort", () => ended.resolve());
            called.resolve();
            return never;
          },
        }),
    });
    const leaving = new AbortController();
    const client = createClient(IngestService, transportOf(protocol, url));
    const options = { ...(await authorization()), signal: leaving.signal };
    const call = rejectionOf(client.validateEvent({}, options));
    await called.promise;
    leaving.abort();
    expect(await call).toMatchObject({ code: "Canceled" });
    await ended.promise;
    // The call is measured only after the handler's grace period.
    const body = async (): Promise<string> => (await telemetry.page()).body;
    await expect.poll(body).toContain('code="canceled"} 1');
    // A cancellation does not count as a rejection.
    expect(await body()).not.toContain('reason="CANCELLED"');
  });
});
