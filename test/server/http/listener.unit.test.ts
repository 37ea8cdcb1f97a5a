import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import * as https from "node:https";
import * as net from "node:net";
import * as tls from "node:tls";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type Logger } from "#runtime/log.ts";
import { type RequestHandler } from "../../../server/http/exchange.ts";
import { createCertificate } from "../../support/certificate.ts";
import { silentLogger } from "../../support/logger.ts";
import {
  echo,
  serve,
  connect,
  connectH2,
  getH2,
  untilClosed,
  PREFACE,
  SETTINGS,
  frame,
} from "./listening.ts";

describe("one port", () => {
  it("serves HTTP/1.1 and HTTP/2 without TLS", async () => {
    const { port } = await serve();
    const h1 = await fetch(`http://127.0.0.1:${port}/one`);
    expect(await h1.text()).toBe("HTTP/1.1 /one");
    const session = connectH2(`http://127.0.0.1:${port}`);
    expect(await getH2(session, "/two")).toBe("HTTP/2.0 /two");
  });

  it("detects the protocol when the first bytes arrive one by one", async () => {
    const { port } = await serve();
    const socket = connect(port).setNoDelay(true);
    const closed = untilClosed(socket);
    for (const byte of "POST /slow HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n") {
      socket.write(byte);
      await new Promise(setImmediate);
    }
    expect(await closed).toContain("HTTP/1.1 /slow");
  });

  it("closes a connection that is half-closed before sending anything", async () => {
    const { port } = await serve();
    const socket = connect(port);
    await once(socket, "connect");
    const closed = untilClosed(socket);
    socket.end();
    expect(await closed).toBe("");
  });

  it("serves both over TLS, using ALPN", async () => {
    const { certificate, key } = createCertificate();
    const { port } = await serve(echo, { tls: () => ({ certificate, key }) });
    const request = https.get({ host: "127.0.0.1", port, ca: certificate, path: "/one", agent: false });
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    let h1 = "";
    for await (const chunk of response) h1 += String(chunk);
    expect(h1).toBe("HTTP/1.1 /one");
    const session = connectH2(`https://127.0.0.1:${port}`, { ca: certificate });
    expect(await getH2(session, "/two")).toBe("HTTP/2.0 /two");
    expect(session.alpnProtocol).toBe("h2");
  });

  it("listens only on the configured address", async () => {
    // It asks the system what is bound, because not every machine has a second address to try.
    using listen = vi.spyOn(net.Server.prototype, "listen");
    const { port } = await serve();
    const bound = listen.mock.contexts.map((server) => (server as net.Server).address());
    expect(bound).toEqual([{ address: "127.0.0.1", family: "IPv4", port }]);
  });

  it("names the port if it is in use", async () => {
    const { port } = await serve();
    await expect(serve(echo, { port })).rejects.toThrow(
      `Cannot listen on 127.0.0.1:${port}: the port is in use (set WEIR_PORT to another)`,
    );
  });

  it("reports a certificate and key that do not match", async () => {
    const { certificate } = createCertificate();
    const { key } = createCertificate();
    await expect(serve(echo, { tls: () => ({ certificate, key }) })).rejects.toThrow(
      "The TLS certificate and key cannot be used",
    );
  });

  it("switches to a renewed certificate, and keeps the old one if the new pair does not match", async () => {
    const [first, second, third] = [createCertificate(), createCertificate(), createCertificate()];
    let pair = first;
    const messages: string[] = [];
    const note = (message: string): void => void messages.push(message);
    const log = { ...silentLogger, info: note, warn: note };
    const { port } = await serve(echo, { tls: () => pair, renewalCheckMs: 20, log });
    const offered = async (): Promise<string> => {
      const socket = tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false });
      await once(socket, "secureConnect");
      const { raw } = socket.getPeerCertificate();
      socket.destroy();
      return new X509Certificate(raw).toString();
    };
    expect(await offered()).toBe(first.certificate);
    pair = { certificate: second.certificate, key: first.key };
    await expect.poll(() => messages).toEqual(["The renewed TLS certificate cannot be used"]);
    expect(await offered()).toBe(first.certificate);
    pair = second;
    await expect.poll(offered).toBe(second.certificate);
    pair = third;
    await expect.poll(offered).toBe(third.certificate);
    expect(messages.slice(1)).toEqual(Array(2).fill("The TLS certificate was renewed"));
  });

  it("rejects connections above the limit, and accepts one again after another closes", async () => {
    const listener = await serve(echo, { maxConnections: 2 });
    const first = connectH2(`http://127.0.0.1:${listener.port}`);
    await getH2(first, "/");
    const second = connectH2(`http://127.0.0.1:${listener.port}`);
    await getH2(second, "/");
    expect(listener.connections).toEqual({ "http/1.1": 0, h2: 2 });
    await expect(fetch(`http://127.0.0.1:${listener.port}/`)).rejects.toThrow("fetch failed");
    first.close();
    await once(first, "close");
    await expect.poll(() => listener.connections.h2).toBe(1);
    const third = await fetch(`http://127.0.0.1:${listener.port}/`);
    expect(third.status).toBe(200);
  });
});

describe("an idle connection is kept for 620 s, or for 75 s while over half of the limit is in use", () => {
  it("on HTTP/1.1", async () => {
    const listener = await serve(echo, { maxConnections: 2 });
    const timeoutOf = async (socket: net.Socket): Promise<string | undefined> => {
      socket.write("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
      return /Keep-Alive: timeout=(\d+)/.exec(String(await once(socket, "data")))?.[1];
    };
    const first = connect(listener.port);
    expect(await timeoutOf(first)).toBe("620");
    const second = connect(listener.port);
    expect(await timeoutOf(second)).toBe("75");
    second.destroy();
    await expect.poll(() => timeoutOf(first)).toBe("620");
  });

  it("on HTTP/2", async () => {
    const { port } = await serve(echo, { maxConnections: 2 });
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const roundTrip = (session: http2.Http2Session) => new Promise((resolve) => session.ping(resolve));
    const openIdle = async (): Promise<http2.Http2Session> => {
      const session = connectH2(`http://127.0.0.1:${port}`);
      await getH2(session, "/");
      await roundTrip(session);
      return session;
    };
    const [first, second] = [await openIdle(), await openIdle()];
    vi.advanceTimersByTime(75_000);
    await once(second, "close");
    vi.advanceTimersByTime(619_000 - 75_000);
    await roundTrip(first);
    expect(first.closed).toBe(false);
    vi.advanceTimersByTime(1_000);
    await once(first, "close");
  });
});

describe("close", () => {
  /** A handler that signals when it is called and responds on `finish`. */
  function held(): { handler: RequestHandler; called: Promise<void>; finish: () => void } {
    const called = Promise.withResolvers<void>();
    const finish = Promise.withResolvers<void>();
    const handler: RequestHandler = (request, response) => {
      called.resolve();
      void finish.promise.then(() => response.end(`finished ${request.httpVersion}`));
    };
    return { handler, called: called.promise, finish: finish.resolve };
  }

  it("lets an HTTP/1.1 request finish and then closes its connection", async () => {
    const { handler, called, finish } = held();
    const listener = await serve(handler);
    const agent = new http.Agent({ keepAlive: true });
    onTestFinished(() => agent.destroy());
    const request = http.get({ host: "127.0.0.1", port: listener.port, agent });
    await called;
    const closed = listener.close(10_000);
    await expect(fetch(`http://127.0.0.1:${listener.port}/`)).rejects.toThrow("fetch failed");
    finish();
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    expect(response.headers.connection).toBe("close");
    response.resume();
    await closed;
  });

  it("lets a client finish reading an HTTP/1.1 response and then closes its connection", async () => {
    const body = Buffer.alloc(32 * 1024 * 1024);
    const listener = await serve((_, response) => response.end(body));
    const request = http.get({ host: "127.0.0.1", port: listener.port });
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    const closed = listener.close(10_000);
    let size = 0;
    for await (const chunk of response) size += (chunk as Buffer).length;
    expect(size).toBe(body.length);
    await closed;
  });

  it("lets an HTTP/2 stream finish after its GOAWAY", async () => {
    const { handler, called, finish } = held();
    const listener = await serve(handler);
    const session = connectH2(`http://127.0.0.1:${listener.port}`);
    const body = getH2(session, "/");
    await called;
    const goaway = once(session, "goaway");
    const closed = listener.close(10_000);
    expect((await goaway)[0]).toBe(http2.constants.NGHTTP2_NO_ERROR);
    finish();
    expect(await body).toBe("finished 2.0");
    await closed;
  });

  it("closes idle connections of both protocols at once", async () => {
    const warn = vi.fn<Logger["warn"]>();
    const listener = await serve(echo, { log: { ...silentLogger, warn } });
    const agent = new http.Agent({ keepAlive: true });
    onTestFinished(() => agent.destroy());
    const request = http.get({ host: "127.0.0.1", port: listener.port, agent });
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    response.resume();
    await once(response, "end");
    const session = connectH2(`http://127.0.0.1:${listener.port}`);
    await getH2(session, "/");
    connect(listener.port);
    await expect.poll(() => listener.connections).toEqual({ "http/1.1": 1, h2: 1 });
    await listener.close(10_000);
    // Connections that last until the drain timeout are logged.
    expect(warn).not.toHaveBeenCalled();
  });

  it("destroys connections that do not finish in time", async () => {
    const { handler, called } = held();
    const warn = vi.fn<Logger["warn"]>();
    const listener = await serve(handler, { log: { ...silentLogger, warn } });
    const cut = fetch(`http://127.0.0.1:${listener.port}/`).catch((error: unknown) => String(error));
    await called;
    await listener.close(300);
    expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("drain timeout"), {
      connections: 1,
    });
    expect(await cut).toContain("fetch failed");
  });

  it("ends TLS connections too", async () => {
    const { certificate, key } = createCertificate();
    const listener = await serve(echo, { tls: () => ({ certificate, key }) });
    const socket = tls.connect({ host: "127.0.0.1", port: listener.port, ca: certificate });
    onTestFinished(() => void socket.destroy());
    await once(socket, "secureConnect");
    const closed = once(socket, "close");
    socket.resume();
    await listener.close(200);
    await closed;
    expect(socket.destroyed).toBe(true);
  });
});

describe("an HTTP/2 client that disconnects without GOAWAY", () => {
  it("releases its connection at once", async () => {
    const listener = await serve();
    const socket = connect(listener.port);
    // GET / with the authority "a", encoded with HPACK's static table.
    const get = Buffer.from([0x82, 0x84, 0x86, 0x41, 0x01, 0x61]);
    socket.write(Buffer.concat([PREFACE, SETTINGS, frame(1, 0x5, 1, get)]));
    let received = "";
    socket.on("data", (chunk: Buffer) => (received += chunk.toString("latin1")));
    await expect.poll(() => received).toContain("HTTP/2.0 /");
    expect(listener.connections.h2).toBe(1);
    socket.end();
    await expect.poll(() => listener.connections.h2).toBe(0);
  });
});
