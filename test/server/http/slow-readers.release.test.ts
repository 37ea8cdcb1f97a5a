import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type RequestHandler } from "../../../server/http/exchange.ts";
import { type Listener } from "../../../server/http/listener.ts";
import { createCertificate } from "../../support/certificate.ts";
import {
  NEVER_MS,
  echo,
  serve,
  connect,
  connectH2,
  PREFACE,
  SETTINGS,
  frame,
  SHORT_TIMEOUTS,
} from "./listening.ts";

/** More than the kernel buffers for a client that does not read. */
const LARGE = 32 * 1024 * 1024;
const large: RequestHandler = (_, response) => {
  response.writeHead(200);
  response.end(Buffer.alloc(LARGE));
};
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
