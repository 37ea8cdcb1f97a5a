import * as http2 from "node:http2";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { toBinary, create } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";

import {
  IngestService,
  StreamEventsRequestSchema,
  type StreamEventsResponse,
} from "#gen/weir/v1/ingest_pb.ts";

import { startFaultProxy } from "../../sdk/fault-proxy.ts";
import { readLog } from "../../support/event-log.ts";
import { startWeir, type Weir, type WeirOptions } from "../../support/weir.ts";
import { createClients, rejectionOf, statusRejectionOf } from "../clients.ts";
import { openStream, type EventStream } from "./event-stream.ts";
import { sketch, toMessage } from "../events.ts";

const WINDOW = 256;

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

const PROTOCOLS = {
  Connect: (baseUrl: string, interceptors: Interceptor[]) =>
    createConnectTransport({ baseUrl, httpVersion: "2", interceptors }),
  gRPC: (baseUrl: string, interceptors: Interceptor[]) => createGrpcTransport({ baseUrl, interceptors }),
  "gRPC-Web": (baseUrl: string, interceptors: Interceptor[]) =>
    createGrpcWebTransport({ baseUrl, httpVersion: "2", interceptors }),
};

async function open(
  weir: Pick<Weir, "baseUrl" | "token">,
  protocol: keyof typeof PROTOCOLS = "gRPC",
): Promise<EventStream> {
  const token = await weir.token({ scope: "events.write" });
  const bearer: Interceptor = (next) => (request) => {
    request.header.set("authorization", `Bearer ${token}`);
    return next(request);
  };
  const stream = openStream(createClient(IngestService, PROTOCOLS[protocol](weir.baseUrl, [bearer])));
  stack.defer(() => stream.abort());
  return stream;
}

async function start(options?: WeirOptions): Promise<Weir> {
  return stack.use(await startWeir(options));
}

/** The ids in the topic of events whose key has this prefix, in partition order. */
async function idsOnLog(weir: Weir, key = ""): Promise<string[]> {
  const records = await readLog(weir, weir.topic);
  return records
    .filter((record) => String(record.key).startsWith(key))
    .map(({ headers }) => headers.find(([name]) => name === "ce_id")?.[1]?.toString() ?? "");
}

function sequences(results: readonly StreamEventsResponse[]): number[] {
  return results.map(({ sequence }) => Number(sequence)).toSorted((a, b) => a - b);
}

/** Sends events as credit allows and reads all responses. */
async function sendAll(
  stream: EventStream,
  ids: readonly string[],
  source: string,
): Promise<StreamEventsResponse[]> {
  const results: StreamEventsResponse[] = [];
  let sent = 0;
  while (results.length < ids.length) {
    const message = await stream.next();
    if (message === undefined) throw new Error("The stream ended.");
    if (message.sequence > 0n) results.push(message);
    for (; stream.credit > 0 && sent < ids.length; sent += 1) {
      stream.send({ sequence: BigInt(sent + 1), event: toMessage(sketch({ id: ids[sent]!, source })) });
    }
    if (sent === ids.length) stream.end();
  }
  expect(await stream.next()).toBeUndefined();
  return results;
}

describe("a stream", () => {
  let weir: Weir;
  beforeAll(async () => {
    weir = await startWeir();
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  test.each(Object.keys(PROTOCOLS) as (keyof typeof PROTOCOLS)[])(
    "over %s opens with credit, responds to every event by sequence, and ends with OK",
    async (protocol) => {
      const stream = await open(weir, protocol);
      const ids = Array.from({ length: 1_000 }, (_, index) => `${protocol}-${index}`);
      const results = await sendAll(stream, ids, `/stream/${protocol}`);
      expect(sequences(results)).toEqual(ids.map((_, index) => index + 1));
      for (const { sequence, outcome, credit } of results) {
        expect(credit).toBe(1);
        expect(outcome.case).toBe("receipt");
        if (outcome.case !== "receipt") continue;
        expect(outcome.value.name).toContain(`:${ids[Number(sequence) - 1]}`);
        expect(outcome.value.partitionKey).toBe(`/stream/${protocol}`);
      }
      // All have one key, so the topic has them in sending order.
      expect(await idsOnLog(weir, `/stream/${protocol}`)).toEqual(ids);
    },
  );

  test("grants a full window of credit before anything is sent", async () => {
    const stream = await open(weir);
    expect(await stream.next()).toMatchObject({ sequence: 0n, outcome: { case: undefined }, credit: WINDOW });
  });

  test("rejects an invalid event as CreateEvent does, and continues", async () => {
    const stream = await open(weir);
    const { ingest } = createClients(weir.baseUrl, await weir.token());
    const bad = toMessage(sketch({ id: "", source: "a b" }));
    stream.send({ sequence: 5n, event: bad });
    stream.send({ sequence: 9n, event: toMessage(sketch({ id: "good", source: "/rejecting" })) });
    stream.send({ sequence: 10n });
    stream.end();
    const results = await stream.results(3);
    expect(await stream.next()).toBeUndefined();
    const at = (sequence: bigint): StreamEventsResponse["outcome"] | undefined =>
      results.find((result) => result.sequence === sequence)?.outcome;
    const [rejected, missing] = [at(5n), at(10n)];
    if (rejected?.case !== "error" || missing?.case !== "error") throw new Error("They were accepted.");
    expect(statusRejectionOf(rejected.value)).toEqual(await rejectionOf(ingest.createEvent({ event: bad })));
    expect(statusRejectionOf(missing.value)).toEqual(await rejectionOf(ingest.createEvent({})));
    expect(at(9n)?.case).toBe("receipt");
    expect(await idsOnLog(weir, "/rejecting")).toEqual(["good"]);
  });

  test.each([[["0"]], [["-1"]], [["1", "1"]], [["7", "3"]]])(
    "ends on the invalid sequences %j, after responding to earlier events",
    async (given) => {
      const stream = await open(weir);
      const source = `/sequences/${given.join("-")}`;
      for (const text of given) {
        stream.send({ sequence: BigInt(text), event: toMessage(sketch({ source })) });
      }
      await stream.results(given.length - 1);
      const rejection = await rejectionOf(stream.results(1));
      expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_SEQUENCE" });
      expect(rejection.metadata["sequence"]).toBe(given.at(-1));
      expect(await idsOnLog(weir, source)).toHaveLength(given.length - 1);
    },
  );

  test("ends on an event without credit, after responding to earlier events", async () => {
    const stream = await open(weir);
    await stream.next();
    // A server that kept up with the client would return the credit in time.
    process.kill(weir.server.pid, "SIGSTOP");
    try {
      for (let index = 1; index <= WINDOW + 50; index += 1) {
        const event = toMessage(sketch({ id: `${index}`, source: "/beyond" }));
        stream.send({ sequence: BigInt(index), event });
      }
      await expect.poll(() => stream.unsent).toBe(0);
    } finally {
      process.kill(weir.server.pid, "SIGCONT");
    }
    const results: StreamEventsResponse[] = [];
    const reading = async (): Promise<never> => {
      for (;;) results.push(...(await stream.results(1)));
    };
    const rejection = await rejectionOf(reading());
    expect(rejection).toMatchObject({ code: Code.ResourceExhausted, reason: "CREDIT_EXCEEDED" });
    expect(rejection.metadata).toEqual({ sequence: String(results.length + 1), window: String(WINDOW) });
    expect(sequences(results)).toEqual(results.map((_, index) => index + 1));
    expect(await idsOnLog(weir, "/beyond")).toEqual(results.map((_, index) => `${index + 1}`));
  });

  test("needs HTTP/2", async () => {
    const response = await fetch(`${weir.baseUrl}/${IngestService.typeName}/StreamEvents`, {
      method: "POST",
      headers: { "content-type": "application/connect+proto", authorization: `Bearer ${await weir.token()}` },
      body: new Uint8Array(5),
    });
    expect(response.status).toBe(505);
    expect(await response.json()).toMatchObject({ message: expect.stringContaining("HTTP/2") as string });
  });

  test("needs the scope events.write", async () => {
    const token = await weir.token({ scope: "events.read" });
    const { ingest } = createClients(weir.baseUrl, token, "gRPC");
    const stream = openStream(ingest);
    expect(await rejectionOf(stream.next())).toMatchObject({
      code: Code.PermissionDenied,
      reason: "SCOPE_MISSING",
    });
  });

  test("that breaks loses no event whose receipt was read", async () => {
    const stream = await open(weir);
    await stream.next();
    const ids = Array.from({ length: WINDOW }, (_, index) => `broken-${index}`);
    ids.forEach((id, index) =>
      stream.send({
        sequence: BigInt(index + 1),
        event: toMessage(sketch({ id, source: `/broken/${index % 5}` })),
      }),
    );
    const results = await stream.results(20);
    stream.abort();
    const acknowledged = results.map(({ sequence }) => ids[Number(sequence) - 1]);
    // Wait until nothing more is being published.
    await expect.poll(async () => (await measure(weir)).queued).toBe(0);
    const onLog = new Set(await idsOnLog(weir, "/broken"));
    expect(acknowledged.filter((id) => !onLog.has(id!))).toEqual([]);

    // Events without a response are sent again on a new stream.
    const again = await open(weir);
    const rest = ids.filter((id) => !acknowledged.includes(id));
    await sendAll(again, rest, "/broken/again");
    expect(new Set(await idsOnLog(weir, "/broken"))).toEqual(new Set(ids));
  });
});

test("a client that disconnects during the responses causes no server error", async () => {
  const weir = await start();
  const proxy = stack.use(await startFaultProxy(weir.baseUrl));
  for (let round = 0; round < 10; round += 1) {
    const stream = await open({ ...weir, baseUrl: proxy.baseUrl });
    await stream.next();
    for (let number = 1; number <= WINDOW; number += 1) {
      const event = toMessage(
        sketch({ id: `vanished-${round}-${number}`, source: `/vanished/${number % 9}` }),
      );
      stream.send({ sequence: BigInt(number), event });
    }
    await stream.results(1 + round);
    proxy.cut();
    await expect(stream.results(WINDOW)).rejects.toBeInstanceOf(ConnectError);
  }
  await expect.poll(async () => (await measure(weir)).queued).toBe(0);
  expect(weir.log().filter(({ level }) => level === "error")).toEqual([]);
}, 60_000);

test("a stream waits for a full queue: no event is rejected, and the order is kept", async () => {
  const weir = await start({ env: { WEIR_PRODUCER_QUEUE: "5" } });
  const [one, other] = [await open(weir), await open(weir)];
  const idsOf = (name: string): string[] => Array.from({ length: 600 }, (_, index) => `${name}-${index}`);
  const results = await Promise.all([
    sendAll(one, idsOf("one"), "/one"),
    sendAll(other, idsOf("other"), "/other"),
  ]);
  expect(results.flat().filter(({ outcome }) => outcome.case !== "receipt")).toEqual([]);
  const log = await idsOnLog(weir);
  for (const name of ["one", "other"]) {
    expect(log.filter((id) => id.startsWith(`${name}-`))).toEqual(idsOf(name));
  }
});

test("a stopping server responds to accepted events and ends the stream with SHUTTING_DOWN", async () => {
  // The drain timeout would also end the stream, but only after this test has timed out.
  const weir = await start({ env: { WEIR_DRAIN_TIMEOUT: "60s", WEIR_STOP_TIMEOUT: "70s" } });
  const stream = await open(weir);
  await stream.next();
  const ids = Array.from({ length: 200 }, (_, index) => `stop-${index}`);
  ids.forEach((id, index) => stream.send({ sequence: BigInt(index + 1), event: toMessage(sketch({ id })) }));
  const results = await stream.results(1);
  process.kill(weir.server.pid, "SIGTERM");
  const rest = async (): Promise<never> => {
    for (;;) results.push(...(await stream.results(1)));
  };
  const rejection = await rejectionOf(rest());
  expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "SHUTTING_DOWN", retryAfterMs: 1_000 });
  // Every event in the topic got its response.
  expect((await idsOnLog(weir)).toSorted()).toEqual(
    results.map(({ sequence }) => ids[Number(sequence) - 1]!).toSorted(),
  );
});

test("a client that sends but never reads costs no more than its window", async () => {
  const weir = await start();
  const token = await weir.token();
  const session = http2.connect(weir.baseUrl, { settings: { initialWindowSize: 0 } });
  stack.defer(() => session.destroy());
  await once(session, "remoteSettings");
  const call = session.request({
    ":method": "POST",
    ":path": `/${IngestService.typeName}/StreamEvents`,
    "content-type": "application/grpc+proto",
    te: "trailers",
    authorization: `Bearer ${token}`,
  });
  const frame = (sequence: number): Buffer => {
    const event = toMessage(sketch({ id: `${sequence}` }, "x".repeat(10_000)));
    const message = create(StreamEventsRequestSchema, { sequence: BigInt(sequence), event });
    const bytes = toBinary(StreamEventsRequestSchema, message);
    const head = Buffer.alloc(5);
    head.writeUInt32BE(bytes.length, 1);
    return Buffer.concat([head, bytes]);
  };
  const before = await measure(weir);
  const pump = async (): Promise<void> => {
    for (let sequence = 1; sequence <= 6_000; sequence += 1) {
      if (!call.write(frame(sequence))) await once(call, "drain");
    }
  };
  void pump().catch(() => undefined);
  let quiet = 0;
  let seen = before;
  while (quiet < 10) {
    await sleep(100);
    const now = await measure(weir);
    quiet = now.accepted >= WINDOW && now.accepted === seen.accepted ? quiet + 1 : 0;
    seen = now;
  }
  // Beyond the window, only as many responses (about 150 bytes each) as fit in the connection's buffers.
  expect(seen.accepted).toBeGreaterThanOrEqual(WINDOW);
  expect(seen.accepted).toBeLessThan(WINDOW + 2_000);
  expect(seen.memory - before.memory).toBeLessThan(100 * 1024 * 1024);
  expect(call.readableLength).toBe(0);
}, 60_000);

/** The events accepted over RPC so far, the queued records, and the server's memory in bytes. */
async function measure(weir: Weir): Promise<{ accepted: number; queued: number; memory: number }> {
  const page = await (await fetch(`${weir.baseUrl}/metrics`)).text();
  const read = (line: string): number => Number(new RegExp(`^${line} (\\S+)$`, "m").exec(page)?.[1] ?? 0);
  return {
    accepted: read('weir_ingest_events_total\\{protocol="rpc",outcome="accepted"\\}'),
    queued: read("weir_producer_queue_records"),
    memory: read("process_memory_usage"),
  };
}
