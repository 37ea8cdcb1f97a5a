import { once } from "node:events";
import { Agent, request as httpRequest } from "node:http";
import { createSecureServer, type Http2Session } from "node:http2";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { pipeline } from "node:stream";

import { type TestCertificate } from "../certificate.ts";

/** A reverse proxy with TLS that offers HTTP/2 and HTTP/1.1, and keeps idle connections for as long as Weir does. */
export interface TlsProxy extends Disposable {
  /** Such as "https://127.0.0.1:40123". */
  readonly baseUrl: string;
  /** From now on, drops all data on the connections that are open, without closing them. New connections work. */
  silence(): void;
  /** Reloads gracefully: each open connection finishes its requests and takes no more. HTTP/2 connections get a GOAWAY. */
  reload(): void;
}

const HOP_HEADERS = /^(:|connection$|keep-alive$|transfer-encoding$)/;

/** Starts a proxy for the server at `upstreamUrl`. Data between a client and the proxy takes `delayMs` each way. */
export async function startTlsProxy(
  upstreamUrl: string,
  { certificate, key }: TestCertificate,
  delayMs = 0,
): Promise<TlsProxy> {
  const agent = new Agent({ keepAlive: true });
  const sessions = new Set<Http2Session>();
  const tls = createSecureServer({ cert: certificate, key, allowHTTP1: true }, (request, response) => {
    const options = { agent, method: request.method, headers: endToEnd(request.headers) };
    const upstream = httpRequest(upstreamUrl + request.url, options, (answer) => {
      response.writeHead(answer.statusCode!, endToEnd(answer.headers));
      pipeline(answer, response, () => {});
    });
    request.pipe(upstream.on("error", () => response.destroy()));
    response.on("close", () => upstream.destroy());
  });
  // Node.js documents neither of these for HTTP/1.1 on an HTTP/2 server.
  const http1 = Object.assign(tls as typeof tls & { closeIdleConnections(): void }, {
    keepAliveTimeout: 620_000,
  });
  tls.on("session", (session) => sessions.add(session));
  const tlsPort = await listen(tls);

  const sockets: Socket[] = [];
  const silent = new Set<Socket>();
  const network = createServer({ noDelay: true }, (client) => {
    const server = connect({ port: tlsPort, host: "127.0.0.1", noDelay: true });
    sockets.push(client, server);
    const later = (act: () => void): void => void setTimeout(() => silent.has(client) || act(), delayMs);
    for (const [from, to] of [[client, server] as const, [server, client] as const]) {
      from.on("data", (chunk) => later(() => to.write(chunk)));
      from.on("error", () => {}).on("close", () => later(() => to.end()));
    }
  });
  return {
    baseUrl: `https://127.0.0.1:${await listen(network)}`,
    silence() {
      for (const socket of sockets) silent.add(socket);
    },
    reload() {
      for (const session of sessions) session.close();
      http1.closeIdleConnections();
    },
    [Symbol.dispose]() {
      for (const each of [...sockets, agent]) each.destroy();
      for (const server of [network, tls]) server.close();
    },
  };
}

function endToEnd<Headers extends object>(headers: Headers): Headers {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !HOP_HEADERS.test(name))) as Headers;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}
