import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import { type AddressInfo } from "node:net";

import { afterAll, beforeAll, expect, test } from "vitest";

import { cloudEvent, createWeirClient, PublishError, type WeirClient } from "../../sdk/index.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { numbers } from "../../sdk/testing/publisher.ts";
import { event, logged, run } from "./published-events.ts";
import { type FaultProxy, startFaultProxy } from "../support/sdk/fault-proxy.ts";

let weir: Weir;
let proxy: FaultProxy;
let client: WeirClient;
beforeAll(async () => {
  weir = await startWeir();
  proxy = await startFaultProxy(weir.baseUrl);
  client = createWeirClient({ baseUrl: proxy.baseUrl, token: () => weir.token(), timeoutMs: 30_000 });
});
afterAll(async () => {
  await proxy[Symbol.asyncDispose]();
  await weir[Symbol.asyncDispose]();
});

test("limits memory while the server does not respond, and delivers everything afterwards", async () => {
  const [count, bufferBytes] = [5_000, 500_000];
  await using publisher = client.publisher({ bufferBytes });
  proxy.stall();
  let published = 0;
  let maxBytes = 0;
  const receipts: Promise<unknown>[] = [];
  const produced = (async () => {
    for (const number of numbers(count)) {
      await publisher.ready();
      receipts.push(publisher.publish(event(`stalled-${String(number % 10)}`, number, "x".repeat(500))));
      maxBytes = Math.max(maxBytes, publisher.buffered.bytes);
      published += 1;
    }
  })();
  await expect.poll(() => publisher.buffered.bytes).toBeGreaterThanOrEqual(bufferBytes);
  const before = published;
  await client.ingest.validateEvent({}, { timeoutMs: 300 }).catch(() => {});
  expect(published).toBe(before);
  proxy.resume();
  await produced;
  await Promise.all(receipts);
  expect(before).toBeLessThan(count / 2);
  expect(maxBytes).toBeLessThan(bufferBytes + 1_000);
}, 60_000);

test("reports each rejected event with the server's violations, and delivers the rest", async () => {
  const refused: PublishError[] = [];
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on("unhandledRejection", note);
  const publisher = client.publisher({ onRefused: (error) => refused.push(error) });
  const old = cloudEvent({ id: "old", source: "/publisher", type: "t", time: "2001-01-01T00:00:00Z" });
  const empty = cloudEvent({ id: "", source: "/publisher", type: "", time: new Date() });
  for (const each of [event("refused", 0), old, event("refused", 1), empty, event("refused", 2)]) {
    void publisher.publish(each);
  }
  await publisher.close();
  // Node.js reports unhandled rejections after the microtask queue drains.
  await new Promise(setImmediate);
  process.off("unhandledRejection", note);
  expect(unhandled).toEqual([]);
  expect(refused.map(({ reason, outcome }) => [outcome, reason])).toEqual([
    ["refused", "TIME_OUT_OF_WINDOW"],
    ["refused", "INVALID_ATTRIBUTES"],
  ]);
  expect(refused.map((error) => error.event)).toEqual([old, empty]);
  expect(refused[1]?.answer?.violations.map(({ field }) => field)).toEqual(
    expect.arrayContaining(["event.id", "event.type"]),
  );
  expect(await logged(weir, "refused")).toEqual({
    refused: numbers(3).map((number) => `${run}:refused:${String(number)}`),
  });
});

test("without onRefused, an ignored rejection is an unhandled rejection", async () => {
  const others = process.rawListeners("unhandledRejection") as NodeJS.UnhandledRejectionListener[];
  const { promise, resolve } = Promise.withResolvers<unknown>();
  process.removeAllListeners("unhandledRejection").once("unhandledRejection", resolve);
  const publisher = client.publisher();
  void publisher.publish(cloudEvent({ id: "", source: "/publisher", type: "t", time: new Date() }));
  await publisher.flush();
  expect(await promise).toBeInstanceOf(PublishError);
  for (const other of others) process.on("unhandledRejection", other);
});

test("delivers every event that fits through a proxy with a smaller size limit than Weir's", async () => {
  const maxBytes = 50_000;
  let rejections = 0;
  const small = createServer((request, response) => {
    if (Number(request.headers["content-length"]) > maxBytes) {
      rejections += 1;
      if (rejections % 2 === 0) response.writeHead(413, { "content-type": "text/html" }).end("<html>");
      else response.writeHead(413, { "content-type": "application/json" }).end('{"message":"Too long"}');
      request.resume();
      return;
    }
    const onward = httpRequest(
      new URL(request.url!, weir.baseUrl),
      { method: request.method, headers: request.headers },
      (upstream) => upstream.pipe(response.writeHead(upstream.statusCode!, upstream.headers)),
    );
    request.pipe(onward);
  }).listen(0, "127.0.0.1");
  await once(small, "listening");
  const baseUrl = `http://127.0.0.1:${String((small.address() as AddressInfo).port)}`;
  const publisher = createWeirClient({ baseUrl, token: () => weir.token() }).publisher();
  const large = 70;
  const results = await Promise.allSettled(
    numbers(250).map((number) =>
      publisher.publish(event("proxied", number, "x".repeat(number === large ? maxBytes : 1_000))),
    ),
  );
  await publisher.close();
  const refused = results.flatMap((each, number) =>
    each.status === "rejected" ? [{ number, reason: (each.reason as PublishError).reason }] : [],
  );
  expect(refused).toEqual([{ number: large, reason: "MESSAGE_TOO_LARGE" }]);
  small.closeAllConnections();
  small.close();
}, 60_000);

test("rejects every event without retrying if the token lacks the scope", async () => {
  const token = await weir.token({ scope: "events.read" });
  const publisher = createWeirClient({ baseUrl: weir.baseUrl, token }).publisher();
  const results = await Promise.allSettled(
    numbers(300).map((number) => publisher.publish(event("unauthorized", number))),
  );
  expect(
    new Set(results.map((result) => result.status === "rejected" && (result.reason as PublishError).reason)),
  ).toEqual(new Set(["SCOPE_MISSING"]));
});

test("aborting the signal settles all events, including those in flight", async () => {
  const controller = new AbortController();
  const publisher = client.publisher({ signal: controller.signal, batchEvents: 10, lingerMs: 60_000 });
  proxy.stall();
  const settled = Promise.allSettled(numbers(15).map((number) => publisher.publish(event("ended", number))));
  controller.abort();
  const outcomes = (await settled).map(
    (each) => each.status === "rejected" && (each.reason as PublishError).outcome,
  );
  expect(outcomes).toEqual(numbers(15).map((number) => (number < 10 ? "unknown" : "refused")));
  await publisher.close();
  expect(publisher.buffered).toEqual({ events: 0, bytes: 0 });
  proxy.resume();
});
