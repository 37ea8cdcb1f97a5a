import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import { type Socket } from "node:net";
import { setImmediate as immediate, setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type RequestHandler } from "../../../server/http/exchange.ts";
import { type Listener, type ListenerOptions } from "../../../server/http/listener.ts";
import { createCertificate } from "../../support/certificate.ts";
import {
  NEVER_MS,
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

/** More than the kernel buffers for a client that does not read. */
const LARGE = 32 * 1024 * 1024;
const large: RequestHandler = (_, response) => {
  response.writeHead(200);
  response.end(Buffer.alloc(LARGE));
};
const HEADER_TIMEOUT_MS = 400;
const SHORT_TIMEOUTS = { headerTimeoutMs: HEADER_TIMEOUT_MS, requestTimeoutMs: 900 };
const IDLE_MS = 500;
/** How long a response may stall. */
const STALL_MS = 4 * IDLE_MS;

describe("a client that never reads its response", () => {
  const GET = Buffer.from([0x82, 0x84, 0x86, 0x41, 0x01, 0x61]);
  const GETS = frame(1, 0x5, 1, GET);
  /** The largest flow-control windows, for streams and for the connection. */
  const WIDE = Buffer.concat([
    frame(4, 0, 0, Buffer.from([0, 4, 0x7f, 0xff, 0xff, 0xff])),
    frame(8, 0, 0, Buffer.from([0x7f, 0xff, 0, 0])),
  ]);
  const NO_WINDOW = frame(4, 0, 0, Buffer.from([0, 4, 0, 0, 0, 0]));

  const clients: [name: string, handler: RequestHandler, request: Buffer | string][] = [
    ["HTTP/1.1", large, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"],
    ["HTTP/2", large, Buffer.concat([PREFACE, WIDE, GETS])],
    ["HTTP/2, without a window,", echo, Buffer.concat([PREFACE, NO_WINDOW, GETS])],
    ["HTTP/2, with the whole response buffered,", echo, Buffer.concat([PREFACE, SETTINGS, GETS])],
  ];

  it.each(clients)("loses its connection over %s", async (_, handler, request) => {
    const stall = async (idleTimeoutMs: number): Promise<Listener> => {
      const responded = Promise.withResolvers<void>();
      const listener = await serve(
        (...call) => {
          handler(...call);
          responded.resolve();
        },
        { ...SHORT_TIMEOUTS, idleTimeoutMs },
      );
      // It does not even read the server's half-close.
      connect(listener.port).write(request);
      await responded.promise;
      return listener;
    };
    // The control shows that the connection closes for no other reason.
    const [control, listener] = [await stall(NEVER_MS), await stall(IDLE_MS)];
    await expect.poll(() => listener.connections).toEqual({ "http/1.1": 0, h2: 0 });
    expect(control.connections["http/1.1"] + control.connections.h2).toBe(1);
  });

  it("may pause while its stream is still open", async () => {
    const finish = Promise.withResolvers<void>();
    const { port } = await serve(
      (_, response) => {
        response.writeHead(200);
        response.write(Buffer.alloc(LARGE));
        void finish.promise.then(() => response.end("the end"));
      },
      { ...SHORT_TIMEOUTS, idleTimeoutMs: IDLE_MS },
    );
    const stream = connectH2(`http://127.0.0.1:${port}`).request({ ":path": "/" });
    await once(stream, "response");
    await sleep(STALL_MS * 2);
    finish.resolve();
    let end = "";
    for await (const chunk of stream) end = (end + String(chunk)).slice(-7);
    expect(end).toBe("the end");
  });
});

describe("a client that reads its response slowly", () => {
  it.each([
    ["HTTP/1.1", false],
    ["HTTP/1.1 in TLS", true],
    ["HTTP/2", false],
    ["HTTP/2 in TLS", true],
  ])("gets all of it over %s", async (protocol, secure) => {
    const { certificate: ca, key } = createCertificate();
    // The server's clock advances only as the client reads, so a pause of this process does not count as a stall.
    vi.useFakeTimers({ toFake: ["performance"] });
    onTestFinished(() => void vi.useRealTimers());
    const { port } = await serve(large, {
      idleTimeoutMs: IDLE_MS,
      // A TLS handshake can take longer than the short header timeout.
      ...(secure ? { tls: () => ({ certificate: ca, key }) } : SHORT_TIMEOUTS),
    });
    const url = `${secure ? "https" : "http"}://127.0.0.1:${port}`;
    const body = protocol.startsWith("HTTP/2")
      ? connectH2(url, { ca }).request({ ":path": "/" })
      : await new Promise<AsyncIterable<Buffer>>((resolve) =>
          secure ? https.get(url, { ca }, resolve) : http.get(url, resolve),
        );
    let size = 0;
    const startedAt = Date.now();
    for await (const chunk of body as AsyncIterable<Buffer>) {
      size += chunk.length;
      const elapsed = Math.floor((size / LARGE) * STALL_MS * 2);
      vi.advanceTimersByTime(elapsed - performance.now());
      const early = startedAt + elapsed - Date.now();
      if (early > 0) await sleep(early);
    }
    expect(size).toBe(LARGE);
  });
});

/** Checks that the header timeout, and nothing else, closes this client's connection. Returns what the server sent. */
async function expectHeaderTimeout(
  handler: RequestHandler,
  client: (socket: Socket) => Promise<void> | void,
  options: Partial<ListenerOptions> = {},
): Promise<string> {
  const open = async (headerTimeoutMs: number): Promise<Socket> => {
    const { port } = await serve(handler, { ...options, headerTimeoutMs });
    const socket = connect(port);
    await client(socket);
    return socket;
  };
  const control = (await open(NEVER_MS)).resume();
  const text = await untilClosed(await open(HEADER_TIMEOUT_MS));
  expect(control.closed).toBe(false);
  return text;
}

function trickle(socket: Socket, bytes: Buffer | string): void {
  const timer = setInterval(() => socket.write(bytes), 20);
  onTestFinished(() => clearInterval(timer));
}

describe("slow clients", () => {
  it.each([
    ["sends nothing", []],
    ["sends part of a method", ["P"]],
    ["sends part of the HTTP/2 preface", ["PRI * HT"]],
    ["opens an HTTP/2 session but no stream", [PREFACE, SETTINGS]],
    ["begins HTTP/2 headers and never ends them", [PREFACE, SETTINGS, frame(1, 0, 1, Buffer.from([0x82]))]],
  ])("closes a connection that %s", async (_, writes) => {
    await expectHeaderTimeout(echo, (socket) => {
      for (const write of writes) socket.write(write);
    });
  });

  const GET = Buffer.from([0x82, 0x84, 0x86, 0x41, 0x01, 0x61]);
  const FIRST = Buffer.concat([PREFACE, SETTINGS, frame(1, 0x5, 1, GET)]);
  const never: RequestHandler = (_, response) => {
    response.writeHead(200);
    response.write("open");
  };

  it.each<[name: string, handler: RequestHandler, write: Buffer]>([
    ["an unfinished header block", echo, frame(1, 0x1, 3, GET.subarray(0, 2))],
    ["an unfinished header block while a stream is open", never, frame(1, 0x1, 3, GET.subarray(0, 2))],
    ["part of a HEADERS frame while a stream is open", never, frame(1, 0x5, 3, GET).subarray(0, 11)],
  ])("closes an HTTP/2 connection that sends, after its first request, %s", async (_, handler, write) => {
    await expectHeaderTimeout(handler, async (socket) => {
      socket.write(FIRST);
      await once(socket, "data");
      socket.write(write);
    });
  });

  it.each([
    ["HTTP/1.1", "", "GET /here HTTP/1.1\r\nhost: a\r\n\r\n"],
    ["HTTP/2", "", FIRST],
    ["HTTP/2, after its preface,", PREFACE, FIRST.subarray(PREFACE.length)],
  ])("serves a request over %s that arrived while the event loop was blocked", async (_, first, rest) => {
    const { port } = await serve(echo, SHORT_TIMEOUTS);
    const socket = connect(port);
    let text = "";
    socket.on("data", (chunk: Buffer) => (text += chunk.toString("latin1")));
    await once(socket, "connect");
    if (first !== "") socket.write(first);
    // Lets the server accept the connection and start its timeout.
    for (let turn = 0; turn < 5; turn += 1) await immediate();
    // After an immediate, the event loop runs timers before it reads I/O.
    await immediate();
    socket.write(rest);
    for (const until = performance.now() + HEADER_TIMEOUT_MS; performance.now() < until;);
    await expect.poll(() => text).toMatch(/HTTP\/[\d.]+ \//);
  });

  it("closes an HTTP/2 connection whose header block trickles in", async () => {
    await expectHeaderTimeout(never, (socket) => {
      socket.write(Buffer.concat([FIRST, frame(1, 0x5, 3, Buffer.alloc(10_000, GET)).subarray(0, 10)]));
      trickle(socket, GET.subarray(0, 1));
    });
  });

  it("keeps an HTTP/2 connection after complete but invalid headers", async () => {
    const { port } = await serve(never, SHORT_TIMEOUTS);
    const socket = connect(port);
    let isClosed = false;
    socket.once("close", () => (isClosed = true));
    const pings: Buffer[] = [];
    const pinged = Promise.withResolvers<void>();
    socket.on("data", (chunk: Buffer) => {
      for (let at = 0; at + 9 <= chunk.length; at += 9 + chunk.readUIntBE(at, 3)) {
        if (chunk[at + 3] !== 6 || chunk[at + 4] !== 0) continue;
        pings.push(chunk.subarray(at + 9, at + 17));
        socket.write(frame(6, 1, 0, pings.at(-1)!));
        pinged.resolve();
      }
    });
    // The second request has a method but no path.
    socket.write(Buffer.concat([FIRST, frame(1, 0x5, 3, GET.subarray(0, 1))]));
    await pinged.promise;
    // Longer than the connection would survive without the PING reply.
    await new Promise((resolve) => setTimeout(resolve, HEADER_TIMEOUT_MS * 3));
    expect(isClosed).toBe(false);
    expect(pings).toHaveLength(1);
  });

  it("closes a TLS connection that never starts the handshake", async () => {
    const certificate = createCertificate();
    expect(await expectHeaderTimeout(echo, () => undefined, { tls: () => certificate })).toBe("");
  });

  it("responds with 408 to HTTP/1.1 headers that trickle in", async () => {
    const text = await expectHeaderTimeout(echo, (socket) => {
      socket.write("POST / HTTP/1.1\r\nHost: x\r\n");
      trickle(socket, "X-Drip: 1\r\n");
    });
    expect(text).toMatch(/^HTTP\/1\.1 408 /);
  });

  it("responds with 408 to an HTTP/1.1 body that trickles in", async () => {
    const { port } = await serve((request, response) => {
      request.resume();
      request.once("end", () => response.end("done"));
    }, SHORT_TIMEOUTS);
    const socket = connect(port);
    socket.write("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n");
    trickle(socket, "x");
    expect(await untilClosed(socket)).toMatch(/^HTTP\/1\.1 408 /);
  });

  it("closes an idle HTTP/2 connection even if it sends PINGs", async () => {
    const idle = async (idleTimeoutMs: number) => {
      const { port } = await serve(echo, { ...SHORT_TIMEOUTS, idleTimeoutMs });
      const session = connectH2(`http://127.0.0.1:${port}`);
      await getH2(session, "/");
      const ping = setInterval(
        () => session.closed || session.destroyed || session.ping(() => undefined),
        50,
      );
      onTestFinished(() => clearInterval(ping));
      return session;
    };
    const control = await idle(NEVER_MS);
    await once(await idle(300), "close");
    expect([control.closed, control.destroyed]).toEqual([false, false]);
  });

  it("keeps an HTTP/2 connection that has an open stream", async () => {
    const finish = Promise.withResolvers<void>();
    const { port } = await serve(
      (_request, response) => {
        response.writeHead(200);
        response.write("a");
        void finish.promise.then(() => response.end("b"));
      },
      { ...SHORT_TIMEOUTS, idleTimeoutMs: 100 },
    );
    const session = connectH2(`http://127.0.0.1:${port}`);
    const stream = session.request({ ":path": "/" });
    const [first] = (await once(stream, "data")) as [Buffer];
    expect(first.toString()).toBe("a");
    // Longer than a connection without streams would survive.
    await new Promise((resolve) => setTimeout(resolve, HEADER_TIMEOUT_MS * 2));
    finish.resolve();
    const [second] = (await once(stream, "data")) as [Buffer];
    expect(second.toString()).toBe("b");
  });
});
