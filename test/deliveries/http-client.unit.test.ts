import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { describe, expect, it } from "vitest";

import { createAddressPolicy } from "#webhooks/address-policy.ts";
import { createHttpClient, type HttpClient, type HttpClientOptions } from "#webhooks/http-client.ts";

import { startReceiver } from "./receiver.ts";

const clientFor = (allowed: string[], options: Partial<HttpClientOptions> = {}) =>
  createHttpClient({ policy: createAddressPolicy(allowed), ...options });
const post = (client: HttpClient, url: string, timeoutMs = 10_000) =>
  client.request({ method: "POST", url, headers: [], timeoutMs }).result;
const resolvingTo = (...addresses: string[]) => ({
  resolver: async () => addresses.map((address) => ({ address, family: 4 })),
});

describe("the outbound guard", () => {
  it.each(["http", "https"])(
    "blocks a loopback address over %s, whether literal or resolved",
    async (scheme) => {
      await using receiver = await startReceiver();
      await using client = clientFor(["127.0.0.2/32"], resolvingTo("127.0.0.1"));
      const url = receiver.url.replace("http", scheme);
      for (const each of [url, url.replace("127.0.0.1", "hook.test")])
        expect((await post(client, each)).error).toContain("special-purpose address");
      expect(receiver.requests).toEqual([]);
    },
  );

  it("connects to the allowed address of the lookup that it checked", async () => {
    await using receiver = await startReceiver();
    let lookups = 0;
    const { resolver } = resolvingTo("127.0.0.2", "127.0.0.1");
    await using client = clientFor(["127.0.0.1/32"], { resolver: () => ((lookups += 1), resolver()) });
    expect((await post(client, receiver.url.replace("127.0.0.1", "hook.test"))).status).toBe(200);
    expect(lookups).toBe(1);
  });
});

describe("the webhook client", () => {
  it("does not follow a redirect", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(307, { location: "/moved" }).end(),
    );
    await using client = clientFor(["127.0.0.1/32"]);
    expect((await post(client, receiver.url)).status).toBe(307);
    expect(receiver.requests.map(({ path }) => path)).toEqual(["/hook"]);
  });

  it("does not retry when the connection breaks", async () => {
    await using receiver = await startReceiver((_, response) => void response.destroy());
    await using client = clientFor(["127.0.0.1/32"]);
    expect(await post(client, receiver.url)).toEqual({ error: expect.stringMatching(/./) });
    expect(receiver.requests).toHaveLength(1);
  });

  it("reads 4 KiB of an endless response and hangs up", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(500).write("x".repeat(100_000)),
    );
    await using client = clientFor(["127.0.0.1/32"]);
    expect(await post(client, receiver.url, 60_000)).toMatchObject({
      status: 500,
      preview: "x".repeat(4_096),
    });
    await expect.poll(() => receiver.open.now).toBe(0);
  });

  it("times out a silent endpoint and a lookup that never ends", async () => {
    await using receiver = await startReceiver(() => {});
    await using client = clientFor(["127.0.0.1/32"], { resolver: () => new Promise(() => {}) });
    for (const url of [receiver.url, "http://hook.test/"])
      expect(await post(client, url, 100)).toEqual({ error: "No response within 100 ms." });
    await expect.poll(() => receiver.open.now).toBe(0);
  });

  it("sends through the egress proxy", async () => {
    await using receiver = await startReceiver();
    const targets: string[] = [];
    await using proxy = createServer().on("connect", (request, socket) => {
      targets.push(request.url!);
      const upstream = connect(Number(new URL(receiver.url).port), "127.0.0.1");
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      for (const end of [socket, upstream]) end.on("error", () => {});
      socket.pipe(upstream).pipe(socket);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const proxyUrl = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    await using client = clientFor(["127.0.0.1/32"], { proxyUrl });
    expect((await post(client, receiver.url)).status).toBe(200);
    expect(targets).toEqual([new URL(receiver.url).host]);
  });
});
