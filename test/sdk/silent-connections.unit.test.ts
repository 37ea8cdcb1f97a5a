import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { type TLSSocket } from "node:tls";
import { Code } from "@connectrpc/connect";
import { Agent, getGlobalDispatcher, setGlobalDispatcher } from "undici";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { createWeirClient as createFetchClient } from "../../sdk/client.ts";
import { createWeirClient, type WeirClient } from "../../sdk/node.ts";
import { createCertificate } from "../support/certificate.ts";
import { startTlsProxy, type TlsProxy } from "../support/sdk/tls-proxy.ts";

const certificate = createCertificate();
const trusting = (): Agent => new Agent({ connect: { ca: certificate.certificate } });
let proxy: TlsProxy;
let options: { baseUrl: string; token: string };
/** Resolves with the response to the next search, which the server leaves to the test. */
let nextSearch: () => Promise<ServerResponse>;
const answer = (response: ServerResponse): void =>
  void response.writeHead(200, { "content-type": "application/proto" }).end();

beforeEach(async () => {
  const server = createServer(({ url }: IncomingMessage, response) =>
    url!.endsWith("SearchEvents") ? server.emit("search", response) : answer(response),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  nextSearch = async () => ((await once(server, "search")) as [ServerResponse])[0];
  proxy = await startTlsProxy(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, certificate);
  options = { baseUrl: proxy.baseUrl, token: "t" };
  const [before, agent] = [getGlobalDispatcher(), trusting()];
  setGlobalDispatcher(agent);
  return async () => {
    setGlobalDispatcher(before);
    await agent.destroy();
    proxy[Symbol.dispose]();
    server.close().closeAllConnections();
  };
});
afterEach(() => void vi.unstubAllGlobals());

/** Puts the outline of Next.js's wrapper on top of a `fetch`. */
function useNext(original: typeof fetch): WeirClient {
  const cache = (): Response => new Response("isDraftMode");
  vi.stubGlobal("fetch", Object.assign(cache, { _nextOriginalFetch: original }));
  return createWeirClient(options);
}

async function openFour(weir: WeirClient): Promise<unknown[]> {
  const responses = await Promise.all([1, 2, 3, 4].map(() => weir.search.getEvent({})));
  // undici makes a connection available again in the next turn of the event loop.
  await new Promise(setImmediate);
  return responses;
}

test.each<[string, () => WeirClient]>([
  ["the dispatcher", () => createWeirClient(options)],
  ["fetch", () => createFetchClient(options)],
  ["Next.js", () => useNext(fetch.bind(globalThis))],
])("through %s, silent connections cost one call, however many there are", async (_, create) => {
  const weir = create();
  await openFour(weir);
  proxy.silence();
  await expect(weir.search.getEvent({}, { timeoutMs: 200 })).rejects.toMatchObject({
    code: Code.DeadlineExceeded,
  });
  await expect(openFour(weir)).resolves.toHaveLength(4);
});

test("silent connections cost an admin client one call too", async () => {
  const { consumers } = await createWeirClient(options).admin();
  await openFour(createWeirClient(options));
  proxy.silence();
  await expect(consumers.listConsumers({}, { timeoutMs: 200 })).rejects.toMatchObject({
    code: Code.DeadlineExceeded,
  });
  await expect(consumers.listConsumers({}, { timeoutMs: 4_000 })).resolves.toBeDefined();
});

test.each([
  ["the dispatcher", createWeirClient],
  ["fetch", createFetchClient],
])("through %s, a cancelled call closes no other connection", async (_, create) => {
  const weir = create(options);
  await openFour(weir);
  const cancel = new AbortController();
  const search = weir.search.searchEvents({}, { signal: cancel.signal });
  await nextSearch();
  cancel.abort();
  await expect(search).rejects.toMatchObject({ code: Code.Canceled });
  proxy.silence();
  // Only a connection from before can be silent.
  const calls = [1, 2, 3].map(() => weir.search.getEvent({}, { timeoutMs: 200 }));
  await expect(Promise.all(calls)).rejects.toMatchObject({ code: Code.DeadlineExceeded });
});

test("a timeout leaves the calls in flight alone", async () => {
  const weir = createWeirClient(options);
  await openFour(weir);
  const search = weir.search.searchEvents({});
  const response = await nextSearch();
  await expect(weir.search.searchEvents({}, { timeoutMs: 200 })).rejects.toThrow("timed out");
  answer(response);
  await expect(search).resolves.toMatchObject({ events: [] });
});

// This fails if undici stops reading `allowH2` from a request, which it does not document.
test.each([createWeirClient, createFetchClient])(
  "calls use HTTP/1.1, while the application's own requests keep HTTP/2 (%#)",
  async (create) => {
    const protocols: unknown[] = [];
    const record = (message: unknown) =>
      protocols.push((message as { socket: TLSSocket }).socket.alpnProtocol);
    subscribe("undici:client:sendHeaders", record);
    onTestFinished(() => void unsubscribe("undici:client:sendHeaders", record));
    await (await fetch(proxy.baseUrl)).text();
    await create(options).search.getEvent({});
    await (await fetch(proxy.baseUrl)).text();
    expect(protocols).toEqual(["h2", "http/1.1", "h2"]);
  },
);

test("a wrapper of fetch keeps its own dispatcher, also under Next.js", async () => {
  const [original, dispatcher] = [fetch, trusting()];
  const dispatch = vi.spyOn(dispatcher, "dispatch");
  const wrapper: typeof fetch = (url, init) => original(url, { dispatcher, ...init } as RequestInit);
  await createWeirClient({ ...options, fetch: wrapper }).search.getEvent({});
  await useNext(wrapper).search.getEvent({});
  expect(dispatch).toHaveBeenCalledTimes(2);
  await dispatcher.destroy();
});
