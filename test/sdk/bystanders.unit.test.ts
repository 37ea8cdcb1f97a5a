import { createHash } from "node:crypto";
import { getEventListeners, once } from "node:events";
import { createServer, type Server, type ServerResponse } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import { type AddressInfo, type Socket } from "node:net";
import { type Duplex } from "node:stream";
import { Code } from "@connectrpc/connect";
import { connect, fetch as undiciFetch, getGlobalDispatcher, H2CClient } from "undici";
import { beforeEach, expect, onTestFinished, test } from "vitest";

import { createWeirClient } from "../../sdk/node.ts";

// An application often reaches Weir at the same origin as its own backend. Whatever else it has open there must survive a call
// that fails. The server below plays both parts, and never answers a call to Weir.

let server: Server;
let origin: string;
/** The server's side of each connection, in the order of opening. */
let sockets: Socket[];

beforeEach(async () => {
  sockets = [];
  server = createServer(({ url }, response) => {
    if (url === "/download") server.emit("download", response.writeHead(200));
    else if (!url!.startsWith("/weir.")) response.end("ok");
  });
  server.on("connection", (socket) => sockets.push(socket.on("error", () => {})));
  server.on("connect", (_, socket: Duplex) => {
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    socket.pipe(socket);
  });
  server.on("upgrade", ({ headers }, socket: Duplex) => {
    const key = `${headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`;
    const accept = createHash("sha1").update(key).digest("base64");
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-accept: ${accept}\r\n\r\n`,
    );
    // Answers every message with the text frame "hi".
    socket.on("data", () => socket.write(Buffer.from("\u0081\u0002hi", "latin1")));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return () => {
    for (const socket of sockets) socket.destroy();
    server.close();
  };
});

/** Creates a client, and returns a function that makes one of its calls time out. */
function createFailingCall(options = {}): () => Promise<void> {
  const weir = createWeirClient({ baseUrl: origin, token: "t", ...options });
  return () =>
    expect(weir.search.getEvent({}, { timeoutMs: 200 })).rejects.toMatchObject({
      code: Code.DeadlineExceeded,
    });
}

async function leaveIdleConnection(url: string): Promise<void> {
  await (await fetch(url)).text();
  // undici makes a connection available again in the next turn of the event loop.
  await new Promise(setImmediate);
}

test.each([false, true])("a WebSocket stays open (on a used connection: %s)", async (isReused) => {
  const failCall = createFailingCall();
  if (isReused) await leaveIdleConnection(origin);
  const webSocket = new WebSocket(origin.replace("http", "ws"));
  const answer = Promise.race([once(webSocket, "message"), once(webSocket, "close")]);
  await once(webSocket, "open");
  await failCall();
  webSocket.send("hello");
  expect((await answer)[0].data).toBe("hi");
});

test("a CONNECT tunnel stays open", async () => {
  const failCall = createFailingCall();
  const { socket } = await connect(origin);
  const answer = Promise.race([once(socket, "data"), once(socket, "close")]);
  await failCall();
  socket.write("echo");
  expect(String((await answer)[0])).toBe("echo");
});

test("a long download completes", async () => {
  const failCall = createFailingCall();
  await leaveIdleConnection(origin);
  const download = fetch(`${origin}/download`);
  const [response] = (await once(server, "download")) as [ServerResponse];
  response.write("first ");
  const text = (await download).text();
  await failCall();
  response.end("last");
  expect(await text).toBe("first last");
});

test("a download on HTTP/2 without TLS completes, although a later request on its connection has ended", async () => {
  await using http2 = createHttp2Server(({ url }, response) => {
    if (url === "/download") http2.emit("download", response);
    else if (url === "/") response.end("ok");
  });
  await once(http2.listen(0, "127.0.0.1"), "listening");
  const baseUrl = `http://127.0.0.1:${(http2.address() as AddressInfo).port}`;
  const [own, forWeir] = [new H2CClient(baseUrl), new H2CClient(baseUrl)];
  await using _ = {
    [Symbol.asyncDispose]: async () => void (await Promise.all([own.destroy(), forWeir.destroy()])),
  };
  const failCall = createFailingCall({
    baseUrl,
    fetch: (url: string, init: object) => undiciFetch(url, { ...init, dispatcher: forWeir }),
  });
  const download = own.request({ method: "GET", path: "/download" }).then(({ body }) => body.text());
  const [response] = await once(http2, "download");
  await (await own.request({ method: "GET", path: "/" })).body.text();
  await failCall();
  response.end("all");
  expect(await download).toBe("all");
});

test("an idle connection to another origin is used again", async () => {
  const failCall = createFailingCall();
  let connections = 0;
  const other = createServer((_, response) => response.end()).on("connection", () => (connections += 1));
  onTestFinished(() => other.close().closeAllConnections());
  await once(other.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
  await leaveIdleConnection(url);
  await failCall();
  await leaveIdleConnection(url);
  expect(connections).toBe(1);
});

test("a failed publish changes none of the application's globals, arguments or signals", async () => {
  const globals = () => ({
    names: Object.getOwnPropertyNames(globalThis),
    values: [fetch, setTimeout, getGlobalDispatcher(), Error.stackTraceLimit],
    listeners: process.eventNames().map((name) => [name, process.listenerCount(name)]),
  });
  const before = globals();
  const weir = createWeirClient(Object.freeze({ baseUrl: origin, token: async () => "t" }));
  const { signal } = new AbortController();
  const publisher = weir.publisher(Object.freeze({ timeoutMs: 200, signal }));
  const event = Object.freeze({ source: "/shop", type: "t", data: Object.freeze({ amount: 120 }) });
  await expect(publisher.publish(event, Object.freeze({ signal }))).rejects.toThrow("timed out");
  await publisher.close();
  expect(globals()).toEqual(before);
  expect([signal.aborted, getEventListeners(signal, "abort")]).toEqual([false, []]);
});
