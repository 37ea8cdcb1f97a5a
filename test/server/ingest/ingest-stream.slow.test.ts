import * as http2 from "node:http2";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { toBinary, create } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { IngestService, StreamEventsRequestSchema } from "#gen/weir/v1/ingest_pb.ts";

import { startFaultProxy } from "../../support/sdk/fault-proxy.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { rejectionOf } from "../../support/server/clients.ts";
import { idsOnLog, measure, open, sendAll, WINDOW } from "./event-stream.ts";
import { sketch, toMessage } from "../../support/server/events.ts";

let weir: Weir;
beforeAll(async () => {
  // In the test of a stopping server, the drain timeout would also end the stream, but only after the test has timed out.
  weir = await startWeir({ env: { WEIR_DRAIN_TIMEOUT: "60s", WEIR_STOP_TIMEOUT: "70s" } });
});
afterAll(() => weir[Symbol.asyncDispose]());

// First, because it counts all events that the server has accepted.
test("a client that sends but never reads costs no more than its window", async () => {
  const token = await weir.token();
  const session = http2.connect(weir.baseUrl, { settings: { initialWindowSize: 0 } });
  using stack = new DisposableStack();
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

test("a client that disconnects during the responses causes no server error", async () => {
  await using proxy = await startFaultProxy(weir.baseUrl);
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
  await using small = await startWeir({ env: { WEIR_PRODUCER_QUEUE: "5" } });
  const [one, other] = [await open(small), await open(small)];
  const idsOf = (name: string): string[] => Array.from({ length: 600 }, (_, index) => `${name}-${index}`);
  const results = await Promise.all([
    sendAll(one, idsOf("one"), "/one"),
    sendAll(other, idsOf("other"), "/other"),
  ]);
  expect(results.flat().filter(({ outcome }) => outcome.case !== "receipt")).toEqual([]);
  const log = await idsOnLog(small);
  for (const name of ["one", "other"]) {
    expect(log.filter((id) => id.startsWith(`${name}-`))).toEqual(idsOf(name));
  }
});

// Last, because it stops the server.
test("a stopping server responds to accepted events and ends the stream with SHUTTING_DOWN", async () => {
  const stream = await open(weir);
  await stream.next();
  const ids = Array.from({ length: 200 }, (_, index) => `stop-${index}`);
  ids.forEach((id, index) =>
    stream.send({ sequence: BigInt(index + 1), event: toMessage(sketch({ id, source: "/stop" })) }),
  );
  const results = await stream.results(1);
  process.kill(weir.server.pid, "SIGTERM");
  const rest = async (): Promise<never> => {
    for (;;) results.push(...(await stream.results(1)));
  };
  const rejection = await rejectionOf(rest());
  expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "SHUTTING_DOWN", retryAfterMs: 1_000 });
  // Every event of the stream that is in the topic got its response.
  expect((await idsOnLog(weir, "/stop")).toSorted()).toEqual(
    results.map(({ sequence }) => ids[Number(sequence) - 1]!).toSorted(),
  );
});
