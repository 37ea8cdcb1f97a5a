// When one connection goes silent, as after a load balancer's failover, the idle ones in its pool usually have too. undici keeps
// them for as long as the server advertises, which is ten minutes for Weir, so each would cost a retry its whole timeout.
// A dispatcher has no method that closes them, but undici reports its sockets on diagnostics channels.

interface UndiciRequest {
  readonly origin: unknown;
  readonly path: string;
}

interface Socket {
  once(event: "close", listener: () => void): void;
  destroy(): void;
}

interface Connection {
  readonly origin: string;
  /** The number of unfinished requests. The connection is idle if this is 0. */
  requests: number;
}

interface Channels {
  subscribe<Message>(name: string, listener: (message: Message & { request: UndiciRequest }) => void): void;
}

const globals = globalThis as {
  process?: { versions?: { undici?: string }; getBuiltinModule?(name: string): Channels | undefined };
  [key: symbol]: unknown;
};

/** A process can have several copies of the SDK, and needs only one of them to watch. */
const IS_WATCHING = Symbol.for("weir.watchesConnections");

/**
 * From now on, whenever a call to Weir times out or breaks, closes the idle HTTP/1.1 connections to its origin, so that the retry
 * gets a new one. It closes no connection that is in use, no WebSocket and no tunnel, and does nothing outside Node.js.
 */
export function closeIdleConnectionsOnFailure(): void {
  // Next.js's edge runtime has a `process` without versions, whose methods throw.
  if (globals[IS_WATCHING] || !globals.process?.versions?.undici) return;
  const channels = globals.process.getBuiltinModule?.("node:diagnostics_channel");
  if (channels === undefined) return;
  Reflect.set(globals, IS_WATCHING, true);
  const connections = new Map<Socket, Connection>();
  const connectionOf = new WeakMap<UndiciRequest, Connection>();
  channels.subscribe<{ socket: Socket; headers: string }>("undici:client:sendHeaders", (message) => {
    const { request, socket, headers } = message;
    if (!connections.has(socket)) {
      connections.set(socket, { origin: String(request.origin), requests: 0 });
      socket.once("close", () => connections.delete(socket));
    }
    const connection = connections.get(socket)!;
    connection.requests += 1;
    // Any other request never counts as finished, so its connection is never closed.
    if (freesItsConnection(headers)) connectionOf.set(request, connection);
  });
  // undici reports the end of every response here, whether or not it has trailers.
  channels.subscribe("undici:request:trailers", ({ request }) => {
    const connection = connectionOf.get(request);
    if (connection !== undefined) connection.requests -= 1;
  });
  channels.subscribe<{ error?: Error }>("undici:request:error", ({ request, error }) => {
    if (!/\/weir\.(?:admin\.)?v1\./.test(request.path) || error?.name === "AbortError") return;
    for (const [socket, { origin, requests }] of connections)
      if (origin === String(request.origin) && requests === 0) socket.destroy();
  });
}

/** Whether a request's raw head is that of plain HTTP/1.1. After CONNECT or an upgrade, the application keeps using the socket. */
function freesItsConnection(head: string): boolean {
  return /^(?!CONNECT )\S+ \S+ HTTP\/1\.1\r\n/.test(head) && !/^upgrade:/im.test(head);
}
