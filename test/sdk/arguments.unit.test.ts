import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { afterAll, expect, test } from "vitest";
import { createWeirClient } from "../../sdk/client.ts";

// A call that got past its checks would fail with this server's error instead.
const server = createServer((_, response) => response.writeHead(403).end()).listen(0, "127.0.0.1");
await once(server, "listening");
afterAll(() => server[Symbol.asyncDispose]());

const baseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const weir = createWeirClient({ baseUrl, token: "unused" });
const first = (events: AsyncIterable<unknown>): Promise<unknown> => events[Symbol.asyncIterator]().next();

const CALLS: Record<string, (argument: never) => Promise<unknown>> = {
  "list's query": (query) => first(weir.list(query)),
  "list's options": (options) => first(weir.list({}, options)),
  "tail's options": (options) => first(weir.tail(options)),
  "get's options": (options) => weir.get("events/a:b", options),
  "publish's options": (options) => weir.publish({ source: "/shop", type: "t" }, options),
  "consume's options": (options) => weir.consume("invoices", () => {}, options),
};

test.each(Object.entries(CALLS))("%s must be an object with known keys", async (_, call) => {
  await expect(call({ query: "source=/f" } as never)).rejects.toThrow('Unknown key "query"');
  for (const value of ["source=/f", 5, null, []])
    await expect(call(value as never)).rejects.toThrow("Expected an object with any of: ");
});

test("get takes a name, not a request", async () => {
  await expect(weir.get({ name: "events/a:b" } as never)).rejects.toThrow("name must be a string");
});

test("onInvalid has two values", async () => {
  await expect(weir.consume("invoices", () => {}, { onInvalid: "skip" as never })).rejects.toThrow(
    'onInvalid must be "retry" or "reject"',
  );
});
