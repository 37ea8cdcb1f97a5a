import { once } from "node:events";
import { type Socket } from "node:net";
import { setImmediate as immediate } from "node:timers/promises";
import { describe, expect, it, onTestFinished } from "vitest";
import { type RequestHandler } from "../../../server/http/exchange.ts";
import { type ListenerOptions } from "../../../server/http/listener.ts";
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
  HEADER_TIMEOUT_MS,
  SHORT_TIMEOUTS,
} from "./listening.ts";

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
