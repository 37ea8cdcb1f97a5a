// When one connection goes silent, as after a load balancer's failover, the idle ones in its pool usually have too. undici keeps
// them for as long as the server advertises, which is ten minutes for Weir, so each would cost a retry its whole timeout.
// A dispatcher has no method that closes them, but undici reports its sockets on diagnostics channels.

interface UndiciRequest {
  readonly origin: unknown;
  readonly path: string;
  readonly completed: boolean;
}

interface Socket {
  readonly alpnProtocol?: unknown;
  once(event: "close", listener: () => void): void;
  destroy(): void;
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
 * From now on, whenever a call to Weir times out or breaks, closes the idle connections to its origin, so that the retry gets a
 * new one. It closes no connection that is in use, and does nothing outside Node.js.
 */
export function closeIdleConnectionsOnFailure(): void {
  // Next.js's edge runtime has a `process` without versions, whose methods throw.
  if (globals[IS_WATCHING] || !globals.process?.versions?.undici) return;
  const channels = globals.process.getBuiltinModule?.("node:diagnostics_channel");
  if (channels === undefined) return;
  Reflect.set(globals, IS_WATCHING, true);
  // Weak, so that an idle connection does not keep the body of its last request in memory.
  const sockets = new Map<Socket, { readonly origin: string; readonly last: WeakRef<UndiciRequest> }>();
  channels.subscribe<{ socket: Socket }>("undici:client:sendHeaders", ({ request, socket }) => {
    // With HTTP/2, earlier requests can outlast the last one.
    if (socket.alpnProtocol === "h2") return;
    if (!sockets.has(socket)) socket.once("close", () => sockets.delete(socket));
    sockets.set(socket, { origin: String(request.origin), last: new WeakRef(request) });
  });
  channels.subscribe<{ error?: Error }>("undici:request:error", ({ request, error }) => {
    if (!/\/weir\.(?:admin\.)?v1\./.test(request.path) || error?.name === "AbortError") return;
    for (const [socket, { origin, last }] of sockets)
      if (origin === String(request.origin) && last.deref()?.completed !== false) socket.destroy();
  });
}
