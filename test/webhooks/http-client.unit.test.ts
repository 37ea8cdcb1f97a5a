import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { connect, createServer as createTcpServer, type Socket } from "node:net";
import { createSecureContext } from "node:tls";
import { describe, expect, it, vi } from "vitest";

import { createAddressPolicy } from "#destinations/address-policy.ts";
import { createHttpClient, type HttpClient, type HttpClientOptions } from "#destinations/http-client.ts";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { createCertificate, type TestCertificate } from "../support/certificate.ts";
import { listen } from "../support/deliveries/servers.ts";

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

  it("does not retry when a new connection breaks", async () => {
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
      isCut: true,
    });
    await expect.poll(() => receiver.open.now).toBe(0);
  });

  it("says that a body was cut if it broke off, and not if it just fits", async () => {
    await using receiver = await startReceiver(({ path }, response) => {
      if (path === "/hook") response.end("x".repeat(4_096));
      else response.write("sk_li", () => response.socket!.end());
    });
    await using client = clientFor(["127.0.0.1/32"]);
    expect(await post(client, receiver.url)).not.toHaveProperty("isCut");
    expect(await post(client, `${receiver.url}/broken`)).toMatchObject({ preview: "sk_li", isCut: true });
  });

  it.each([
    ["HTTP/1.1 102 Processing\r\n\r\n".repeat(101), "The endpoint sent over 100 interim (1xx) responses."],
    ["\r\n".repeat(100_000), "The endpoint sent too much data without a response."],
  ])("hangs up on an endpoint that sends and sends, but no response (%#)", async (text, error) => {
    using server = await listen(createTcpServer((socket) => socket.once("data", () => socket.write(text))));
    await using client = clientFor(["127.0.0.1/32"]);
    expect(await post(client, server.url)).toEqual({ error });
  });

  it("counts the bytes of each response on a connection by themselves", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.setHeader("x", "x".repeat(60_000)).end(),
    );
    await using client = clientFor(["127.0.0.1/32"]);
    for (let count = 0; count < 15; count += 1) expect((await post(client, receiver.url)).status).toBe(200);
  });

  it("times out a silent endpoint and a lookup that never ends", async () => {
    await using receiver = await startReceiver(() => {});
    await using client = clientFor(["127.0.0.1/32"], { resolver: () => new Promise(() => {}) });
    for (const url of [receiver.url, "http://hook.test/"])
      expect(await post(client, url, 100)).toEqual({ error: "No response within 100 ms." });
    await expect.poll(() => receiver.open.now).toBe(0);
  });

  it("accepts an unrequested 100 Continue, even in pieces", async () => {
    await using receiver = await startReceiver(async (_, response) => {
      for (const piece of ["HTTP/1.1 1", "00 Continue\r\n", "\r\nHTTP/1.1 100 Continue\r\n\r\n"])
        await new Promise((resolve) => response.socket!.write(piece, resolve));
      return 201;
    });
    await using client = clientFor(["127.0.0.1/32"]);
    for (const _ of [1, 2]) expect((await post(client, receiver.url)).status).toBe(201);
    expect(receiver.requests).toHaveLength(2);
  });

  it("accepts 64 KiB of response headers, and names the limit beyond it", async () => {
    await using receiver = await startReceiver(
      ({ path }, response) => void response.setHeader("x-long", "a".repeat(Number(path.slice(6)))).end(),
    );
    await using client = clientFor(["127.0.0.1/32"]);
    expect((await post(client, `${receiver.url}?65536`)).status).toBe(200);
    expect((await post(client, `${receiver.url}?70000`)).error).toContain("longer than 64 KiB");
  });

  it("waits for a connection for as long as its timeout, and then closes it", async () => {
    const silent = createTcpServer((socket) => socket.resume());
    using server = await listen(silent, "https");
    await using client = clientFor(["127.0.0.1/32"]);
    using _ = { [Symbol.dispose]: () => void vi.useRealTimers() };
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    const result = post(client, server.url, 60_000);
    const [socket] = (await once(silent, "connection")) as [Socket];
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await result).toEqual({ error: "No response within 60000 ms." });
    await once(socket, "close");
  });

  it("does not wait for its timeout after a 101", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(101, { connection: "upgrade", upgrade: "websocket" }).end(),
    );
    await using client = clientFor(["127.0.0.1/32"]);
    expect((await post(client, receiver.url, 600_000)).error).toContain("switched protocols");
  });
});

describe("when a reused connection closes", () => {
  /** Opens three connections, then makes one request that is answered by `respond`. Returns that request's attempts. */
  async function reuse(respond: (socket: Socket, isReused: boolean) => number | void) {
    const used = new Set<Socket>();
    await using receiver = await startReceiver((_, { socket }) => (used.add(socket!), 200));
    await using client = clientFor(["127.0.0.1/32"]);
    await Promise.all([1, 2, 3].map(() => post(client, receiver.url)));
    receiver.respond = (_, { socket }) => respond(socket!, used.has(socket!));
    return { ...(await post(client, receiver.url)), requests: receiver.requests.length - 3 };
  }

  it.each(["destroy", "resetAndDestroy"] as const)(
    "by %s, the request is sent again on a new one",
    async (close) => {
      expect(await reuse((socket, isReused) => (isReused ? void socket[close]() : 200))).toMatchObject({
        status: 200,
        requests: 2,
      });
    },
  );

  it("the request is sent again only once", async () => {
    expect(await reuse((socket) => void socket.destroy())).toEqual({
      error: expect.stringContaining("closed the connection without responding"),
      requests: 2,
    });
  });

  it("the request is not sent again if a response had begun", async () => {
    expect(await reuse((socket) => void socket.end("HTTP/1.1 200 OK\r\n"))).toMatchObject({ requests: 1 });
  });
});

it("an answer on a reused connection reports a queue while an earlier new connection has none", async () => {
  const [arrival, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<number>()];
  await using receiver = await startReceiver(({ path }) =>
    path.endsWith("?held") ? (arrival.resolve(), answer.promise) : 200,
  );
  await using client = clientFor(["127.0.0.1/32"]);
  const signal = async () => (await post(client, receiver.url)).connection;
  const held = post(client, `${receiver.url}?held`);
  await arrival.promise;
  expect([await signal(), await signal()]).toEqual(["new", "queueing"]);
  answer.resolve(200);
  await held;
  expect(await signal()).toBe("reused");
});

describe("a TLS error is explained", () => {
  const [valid, expired, other] = [createCertificate(), createCertificate(-30_000), createCertificate()];
  const trusting = (ca: TestCertificate, client?: TestCertificate) =>
    createSecureContext({ ca: ca.certificate, cert: client?.certificate, key: client?.key });
  const mutual = { requestCert: true, ca: valid.certificate };

  it.each([
    ["self-signed or not from a trusted authority", valid, {}, undefined, "127.0.0.1"],
    ["certificate has expired", expired, {}, trusting(expired), "127.0.0.1"],
    ["for another host name", valid, {}, trusting(valid), "hook.test"],
    ["requires a client certificate", valid, mutual, trusting(valid), "127.0.0.1"],
    [
      "may require a client certificate",
      valid,
      { ...mutual, maxVersion: "TLSv1.2" },
      trusting(valid),
      "127.0.0.1",
    ],
    ["no TLS version", valid, { minVersion: "TLSv1", maxVersion: "TLSv1.1" }, trusting(other), "127.0.0.1"],
  ] as const)("as %s", async (words, { certificate: cert, key }, options, secureContext, host) => {
    using server = await listen(createHttpsServer({ cert, key, ...options }), "https");
    await using client = clientFor(["127.0.0.1/32"], resolvingTo("127.0.0.1"));
    const url = server.url.replace("127.0.0.1", host);
    const request = { method: "POST", url, headers: [], timeoutMs: 30_000, secureContext } as const;
    expect((await client.request(request).result).error).toContain(words);
  });

  it("if the port speaks plain HTTP", async () => {
    await using receiver = await startReceiver();
    await using client = clientFor(["127.0.0.1/32"]);
    expect((await post(client, receiver.url.replace("http", "https"))).error).toContain("does not speak TLS");
  });
});

describe("with an egress proxy", () => {
  const { certificate: cert, key } = createCertificate();
  const secureContext = createSecureContext({ ca: cert });

  it.each(["http", "https"])("%s goes through one tunnel, with the proxy's credentials", async (scheme) => {
    const answer: RequestListener = (_, response) => void response.end();
    using server = await listen(
      scheme === "http" ? createServer(answer) : createHttpsServer({ cert, key }, answer),
      scheme,
    );
    const { host, port } = new URL(server.url);
    const tunnels: string[] = [];
    const tunnelling = createServer().on("connect", ({ url, headers }, socket) => {
      tunnels.push(`${url} ${atob(headers["proxy-authorization"]!.slice(6))}`);
      const upstream = connect(Number(port), "127.0.0.1").on("error", () => {});
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(upstream).pipe(socket);
    });
    using proxy = await listen(tunnelling);
    await using client = clientFor(["127.0.0.1/32"], { proxyUrl: proxy.url.replace("//", "//weir:a%40b@") });
    const request = {
      method: "POST",
      url: server.url,
      headers: [],
      timeoutMs: 30_000,
      secureContext,
    } as const;
    for (const _ of [1, 2]) expect((await client.request(request).result).status).toBe(200);
    expect(tunnels).toEqual([`${host} weir:a@b`]);
    const withoutCa = await post(client, server.url);
    expect(withoutCa.error?.includes("self-signed") ?? false).toBe(scheme === "https");
  });

  it("a refusal is reported", async () => {
    using proxy = await listen(
      createServer().on("connect", (_, socket) => socket.end("HTTP/1.1 403 No\r\n\r\n")),
    );
    await using client = clientFor(["127.0.0.1/32"], { proxyUrl: proxy.url });
    expect((await post(client, proxy.url)).error).toContain("proxy refused the connection with status 403");
  });
});
