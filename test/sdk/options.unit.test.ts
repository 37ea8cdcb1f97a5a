import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { Code, ConnectError, createRouterTransport } from "@connectrpc/connect";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { createWeirClient, IngestService, type WeirClient } from "../../sdk/node.ts";

// A call that bypassed the option under test would fail with this server's error instead.
const server = createServer((_, response) => response.writeHead(403).end()).listen(0, "127.0.0.1");
await once(server, "listening");
afterAll(() => server[Symbol.asyncDispose]());

const options = { baseUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, token: "secret" };
const first = (events: AsyncIterable<unknown>): Promise<unknown> => events[Symbol.asyncIterator]().next();
const refuse = (): Promise<never> => Promise.reject(new ConnectError("replaced", Code.PermissionDenied));
const transport = { unary: refuse, stream: refuse };

test.each<[string, (weir: WeirClient) => Promise<unknown>]>([
  ["publish", (weir) => weir.publish({ source: "/shop", type: "t" })],
  ["list", (weir) => first(weir.list({ withData: true }))],
  ["tail", (weir) => first(weir.tail())],
  ["consume", (weir) => weir.consume("invoices", () => {})],
  ["eventTypes", (weir) => weir.eventTypes.listEventTypes({})],
  ["tenants", (weir) => weir.tenants.listTenants({})],
  ["admin", async (weir) => (await weir.admin()).status.getStatus({})],
])("%s uses the options fetch and transport", async (_, call) => {
  await expect(call(createWeirClient({ ...options, fetch: refuse }))).rejects.toThrow("replaced");
  await expect(call(createWeirClient({ ...options, transport }))).rejects.toThrow("replaced");
});

test("streamEvents bypasses neither option", async () => {
  const call = (weir: WeirClient): Promise<unknown> =>
    first(weir.ingest.streamEvents((async function* () {})()));
  await expect(call(createWeirClient({ ...options, fetch: refuse }))).rejects.toThrow(
    "cannot use the option fetch",
  );
  await expect(call(createWeirClient({ ...options, transport }))).rejects.toThrow("replaced");
});

test.each([
  [{}, null, "10000"],
  [{ token: () => "secret", timeoutMs: 0 }, "Bearer secret", null],
])(
  "a transport that speaks JSON gets the events, the token and the timeout of %o",
  async (more, ...headers) => {
    const seen: unknown[] = [];
    const json = createRouterTransport(
      (router) =>
        router.rpc(IngestService.method.batchCreateEvents, ({ events }, { requestHeader }) => {
          seen.push(requestHeader.get("authorization"), requestHeader.get("connect-timeout-ms"));
          return {
            results: events.map(({ id }) => ({
              outcome: { case: "receipt" as const, value: { name: id, position: {}, acceptTime: {} } },
            })),
          };
        }),
      { transport: { useBinaryFormat: false } },
    );
    const { name } = await createWeirClient({ transport: json, ...more }).publish({
      id: "17",
      source: "/shop",
      type: "t",
    });
    expect([name, ...seen]).toEqual(["17", ...headers]);
  },
);

test.each([
  [{ fetch: "undici" }, "fetch must be a function"],
  [{ transport: "grpc" }, "transport must be a Connect transport"],
  [{ transport: null }, "transport must be a Connect transport"],
  [{ transport, fetch: refuse }, "Set either fetch or transport"],
])("rejects %o", (more, message) => {
  expect(() => createWeirClient({ ...options, ...(more as object) })).toThrow(message);
});

function stubGlobal(name: string | symbol, value: unknown): void {
  vi.stubGlobal(name, value);
  onTestFinished(() => void vi.unstubAllGlobals());
}

test("baseUrl may be a path only in a browser", async () => {
  const create = (baseUrl: string): WeirClient => createWeirClient({ ...options, baseUrl });
  expect(() => create("/weir")).toThrow("absolute http or https URL outside a browser");
  const fetch = vi.fn<(url: string) => Promise<never>>(refuse);
  stubGlobal("location", new URL("https://shop.example/orders"));
  stubGlobal("fetch", fetch);
  await expect(create("/weir").search.getEvent({})).rejects.toThrow("replaced");
  expect(fetch.mock.calls[0]![0]).toBe("/weir/weir.v1.SearchService/GetEvent");
  expect(() => create("events.example.com")).toThrow("absolute http or https URL");
});

type Fetch = (url: string, init: RequestInit & { next?: { internal?: boolean } }) => Promise<Response>;

test.each<[string, (next: Fetch, above: (inner: Fetch) => Fetch) => Fetch, string[]]>([
  ["alone", (next) => next, ["below"]],
  ["under a wrapper", (next, above) => above(next), ["above", "below, as internal"]],
  [
    "under a wrapper that copies its properties",
    (next, above) => Object.assign(above(next), next),
    ["above", "below, as internal"],
  ],
])("calls skip the cache of Next.js %s, and no other wrapper", async (_, wrap, expected) => {
  const seen: string[] = [];
  const below: Fetch = (_url, init) => (seen.push(init.next ? "below, as internal" : "below"), refuse());
  // The outline of `createPatchedFetcher` in Next.js 16.
  const store = { isDraftMode: false };
  const next: Fetch = async (url, init) =>
    init.next?.internal || store.isDraftMode ? await below(url, init) : new Response("cached");
  const wrapped = wrap(
    Object.assign(next, { _nextOriginalFetch: below }),
    (inner) => (url, init) => (seen.push("above"), inner(url, init)),
  );
  stubGlobal(Symbol.for("next-patch"), true);
  stubGlobal("fetch", wrapped);
  for (const weir of [createWeirClient(options), createWeirClient({ ...options, fetch: wrapped })]) {
    await expect(weir.subscriptions.pauseSubscription({})).rejects.toThrow("replaced");
    await expect(first(weir.tail())).rejects.toThrow("replaced");
    expect(seen.splice(0)).toEqual([...expected, ...expected]);
  }
});

test("creates a client in Next.js's edge runtime, where the methods of process throw", () => {
  const getBuiltinModule = vi.fn<() => void>();
  stubGlobal(Symbol.for("weir.watchesConnections"), undefined);
  stubGlobal("process", { env: {}, getBuiltinModule });
  createWeirClient(options);
  vi.unstubAllGlobals();
  expect(getBuiltinModule).not.toHaveBeenCalled();
});
