import { Code, ConnectError } from "@connectrpc/connect";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { getEventListeners, once } from "node:events";
import { type AddressInfo } from "node:net";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { createWeirClient, type WeirClientOptions } from "../../sdk/client.ts";
import { cloudEvent } from "../../sdk/cloudevents/cloud-event.ts";
import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { event, numbers, outcome } from "../../sdk/testing/publisher.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";

/** Returns a port on 127.0.0.1 that nothing listens on. */
async function closedPort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, "close");
  return port;
}

/** Stops the publisher's clock until the test ends. Sockets keep working. */
function stopClock(): void {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
}

/**
 * Publishes an event that fails until it times out. The clock moves only during a backoff, because the outcome of an
 * event that times out during an attempt is always unknown.
 */
async function outcomeAfterRetries(options: WeirClientOptions): Promise<string> {
  stopClock();
  // Each backoff draws its jitter. This gives attempts at 0, 100 and 300 ms.
  const jitter = vi.spyOn(Math, "random").mockImplementation(() => {
    setImmediate(() => vi.advanceTimersToNextTimer());
    return 0.5;
  });
  onTestFinished(() => jitter.mockRestore());
  const publisher = createWeirClient(options).publisher({ timeoutMs: 400 });
  const receipt = outcome(publisher.publish(event(1)));
  await publisher.flush();
  expect(jitter).toHaveBeenCalledTimes(3);
  return receipt;
}

const unhandled: unknown[] = [];
const note = (error: unknown): void => void unhandled.push(error);
afterEach(() => unhandled.splice(0));

const tokens: [name: string, token: () => string | Promise<string>][] = [
  [
    "throws",
    () => {
      throw new Error("no token yet");
    },
  ],
  ["rejects", () => Promise.reject(new Error("no token yet"))],
];

describe("a token function that", () => {
  test.each(tokens)("%s fails only its own call, with no unhandled rejection", async (_, token) => {
    process.on("unhandledRejection", note);
    const weir = createWeirClient({ baseUrl: "http://127.0.0.1:1", token });
    const failed: unknown = await weir.ingest
      .createEvent({ event: event(1) })
      .catch((error: unknown) => error);
    expect(failed).toBeInstanceOf(ConnectError);
    expect((failed as ConnectError).rawMessage).toBe("no token yet");
    // Node.js reports unhandled rejections after the microtask queue drains.
    await new Promise(setImmediate);
    process.off("unhandledRejection", note);
    expect(unhandled).toEqual([]);
  });

  test("never resolves fails its call at the deadline", async () => {
    const weir = createWeirClient({ baseUrl: "http://127.0.0.1:1", token: () => new Promise(() => {}) });
    await expect(weir.ingest.createEvent({}, { timeoutMs: 50 })).rejects.toMatchObject({
      code: Code.DeadlineExceeded,
    });
  });
});

test("a token function that throws UNAUTHENTICATED ends tails and rejects published events", async () => {
  let calls = 0;
  const token = (): never => {
    calls += 1;
    throw new ConnectError("the session is over", Code.Unauthenticated);
  };
  const options = { baseUrl: "http://127.0.0.1:1", token };
  const next = createWeirTailClient(options).tail()[Symbol.asyncIterator]().next();
  await expect(next).rejects.toMatchObject({
    name: "TailError",
    message: "the session is over",
    answer: { code: Code.Unauthenticated },
  });
  expect(await outcome(createWeirClient(options).publisher().publish(event(1)))).toBe("refused UNREACHABLE");
  expect(calls).toBe(2);
});

describe(`the outcome is "refused" if the event cannot have been sent:`, () => {
  const cases: [name: string, token: WeirClientOptions["token"]][] = [
    ["nothing is listening", "t"],
    ...tokens,
  ];
  test.each(cases)("%s", async (_, token) => {
    const baseUrl = `http://127.0.0.1:${String(await closedPort())}`;
    expect(await outcomeAfterRetries({ baseUrl, token })).toBe("refused UNREACHABLE");
  });

  test(`but "unknown" once a connection was made`, async () => {
    const server = createServer((request) => request.socket.destroy()).listen(0, "127.0.0.1");
    await once(server, "listening");
    const baseUrl = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
    expect(await outcomeAfterRetries({ baseUrl, token: "t" })).toBe("unknown UNREACHABLE");
    server.close();
  });
});

test("takes the retry delay from a proxy's Retry-After header", async () => {
  const server = createServer((_, response) => response.writeHead(429, { "retry-after": "30" }).end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const baseUrl = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  const error: unknown = await createWeirClient({ baseUrl, token: "t" })
    .search.getEvent({})
    .catch(weirErrorOf);
  expect(error).toMatchObject({ code: Code.Unavailable, retryAfterMs: 30_000 });
  server.close();
});

test("a closed publisher leaves no request open, even if the client has no timeout", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const baseUrl = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  stopClock();
  const publisher = createWeirClient({ baseUrl, token: "t", timeoutMs: 0 }).publisher({ timeoutMs: 500 });
  const receipt = outcome(publisher.publish(event(1)));
  const closed = publisher.close();
  const [, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  const left = once(response, "close");
  vi.advanceTimersByTime(500);
  await closed;
  await left;
  expect(await receipt).toBe("unknown DEADLINE_EXCEEDED");
  server.close();
});

test.each(["a\nb", "a\u0000", "tökén"])(
  "rejects the token %j, which is not a valid header value",
  (token) => {
    expect(() => createWeirClient({ baseUrl: "http://127.0.0.1:1", token })).toThrow(
      /^token must be one line/,
    );
  },
);

test("a token with a byte order mark fails at once, also if a function returns it", async () => {
  const fetch = (): Promise<never> => Promise.reject(new Error("sent"));
  const options = { baseUrl: "http://127.0.0.1", fetch };
  expect(() => createWeirClient({ ...options, token: "\uFEFFa" })).toThrow("byte order mark");
  const weir = createWeirClient({ ...options, token: () => "\uFEFFa" });
  await expect(weir.publish({ source: "/s", type: "t" })).rejects.toThrow("byte order mark");
  await expect(weir.publisher().publish(event(1))).rejects.toThrow("byte order mark");
  await expect(weir.consume("a", () => {})).rejects.toThrow("byte order mark");
  await expect(weir.tail()[Symbol.asyncIterator]().next()).rejects.toThrow("byte order mark");
});

test("accepts a token with surrounding whitespace, as read from a file", () => {
  expect(createWeirClient({ baseUrl: "http://127.0.0.1:1", token: "a\n" })).toBeDefined();
});

test("does not send text that cannot be encoded as UTF-8", async () => {
  const weir = createWeirClient({ baseUrl: "http://127.0.0.1:1", token: "t" });
  const broken = Object.assign(cloudEvent({ id: "1", source: "/", type: "t", time: new Date() }), {
    id: "\ud800",
  });
  const calls = [
    weir.ingest.createEvent({ event: broken }),
    weir.ingest.batchCreateEvents({ events: [event(1), broken] }),
    weir.search.searchEvents({ filter: "\udfff" }),
  ];
  for (const call of calls) {
    await expect(call).rejects.toMatchObject({
      code: Code.InvalidArgument,
      rawMessage: "The request contains a lone surrogate, which cannot be encoded as UTF-8.",
    });
  }
});

test("publishes that share a signal add only one listener to it", async () => {
  const publisher = createWeirClient({ baseUrl: "http://127.0.0.1:1", token: "t" }).publisher();
  const controller = new AbortController();
  const { signal } = controller;
  const sent = numbers(50).map((id) => outcome(publisher.publish(event(id), { signal })));
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  controller.abort();
  expect(new Set(await Promise.all(sent))).toEqual(new Set(["refused CANCELLED"]));
  expect(getEventListeners(signal, "abort")).toHaveLength(0);
});
