import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";

import { type RequestHandler } from "../../../server/http/exchange.ts";
import { textResponse, writeResponse } from "../../../server/http/response.ts";
import { createToken, startRpcServer } from "../../support/rpc-server.ts";
import { serve } from "./listening.ts";

// Node's client waits for window space to send the rest. Unless it is asked to stop, its stream never ends.
it.each(["HEAD", "POST", "DELETE"])(
  "a client whose %s is rejected over HTTP/2 is asked to stop sending a body larger than the window",
  async (method) => {
    await using server = await startRpcServer({});
    const session = http2.connect(server.url);
    try {
      const stream = session.request({ ":method": method, ":path": "/v1/nothing" }, { endStream: false });
      stream.resume().end(Buffer.alloc(200_000));
      const [head] = (await once(stream, "response")) as [http2.IncomingHttpHeaders];
      expect(head[":status"]).toBe(404);
      await once(stream, "close");
      expect(stream.rstCode).toBe(http2.constants.NGHTTP2_NO_ERROR);
    } finally {
      session.destroy();
    }
  },
);

describe("a client that is rejected over HTTP/1.1 before it has sent its body", () => {
  /** Connects a client that can go on sending after the server has ended its side. */
  function connectHalfOpen(port: number): net.Socket {
    const socket = net.connect({ host: "127.0.0.1", port, allowHalfOpen: true });
    onTestFinished(() => void socket.destroy());
    return socket;
  }

  // Far more than the buffers of a connection hold.
  const SIZE = 32 * 1024 * 1024;
  const DECLARED = `content-length: ${SIZE}\r\n\r\n`;
  const CHUNKED = `transfer-encoding: chunked\r\n\r\n${SIZE.toString(16)}\r\n`;
  const RPC = "/weir.v1.IngestService/CreateEvent";

  it.each([
    ["a declared length", "/v1/events", DECLARED],
    ["chunks", "/v1/events", CHUNKED],
    ["an RPC with a declared length", RPC, DECLARED],
    ["an RPC in chunks", RPC, CHUNKED],
  ])("gets the response even if it reads only after sending everything: %s", async (_, path, framing) => {
    await using server = await startRpcServer({
      routes: (router) => void router.service(IngestService, { createEvent: () => ({}) }),
      httpRoutes: [
        {
          method: "POST",
          path: "/v1/events",
          scope: "events.write",
          maxBodyBytes: 100,
          handle: () => textResponse(200, ""),
        },
      ],
    });
    const authorization = `authorization: Bearer ${await createToken("events.write")}`;
    const socket = connectHalfOpen(server.port).pause();
    socket.write(`POST ${path} HTTP/1.1\r\nhost: a\r\n${authorization}\r\n`);
    socket.write(`content-type: application/json\r\n${framing}`);
    socket.write(Buffer.alloc(SIZE));
    await once(socket, "drain");
    expect((await socket.toArray()).join("")).toContain("MESSAGE_TOO_LARGE");
  });

  /** Has a request rejected whose body of four bytes is still to come. */
  async function rejected() {
    const handler = vi.fn<RequestHandler>(
      (request, response) => void writeResponse(textResponse(413, ""), request, response),
    );
    const listener = await serve(handler);
    const socket = connectHalfOpen(listener.port).resume();
    socket.write("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 4\r\n\r\n");
    await once(socket, "end");
    return { socket, handler, connections: () => listener.connections["http/1.1"] };
  }

  it("has 30 s to read the response, and no longer", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const first = await rejected();
    vi.advanceTimersByTime(29_999);
    // This takes long enough for the first connection to close, if that were due.
    await rejected();
    expect(first.connections()).toBe(1);
    vi.advanceTimersByTime(1);
    vi.useRealTimers();
    await expect.poll(first.connections).toBe(0);
  });

  it("releases its connection as soon as it closes its side", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    onTestFinished(() => void vi.useRealTimers());
    const { socket, connections } = await rejected();
    // The server's timer is dropped with the fake clock, so it cannot be what closes the connection.
    vi.useRealTimers();
    socket.end("bo");
    await expect.poll(connections).toBe(0);
  });

  it("has no further request served, because no response could follow", async () => {
    const { socket, handler, connections } = await rejected();
    socket.end("bodyGET / HTTP/1.1\r\nhost: a\r\n\r\n");
    await expect.poll(connections).toBe(0);
    expect(handler).toHaveBeenCalledOnce();
  });
});
