import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * A proxy that can be slow, and can forget its connections. Those stay open at both ends and pass nothing more, not even
 * that one end has closed. New connections work.
 */
export interface LossyLink extends Disposable {
  /** The database's URL through the proxy. */
  readonly url: string;
  /** How much longer each new connection's login takes. It starts at 0. With Infinity, a new connection gets no answer. */
  loginDelayMs: number;
  /** How much longer each round trip takes, including TCP's handshake. It starts at 0, and also applies to open connections. */
  roundTripMs: number;
  /** How many connections it has accepted. */
  logins: number;
  /** Cuts the open connections. Returns the ports that the server knows them by. */
  cut(): readonly number[];
  /** Cuts them once a client has sent `text`. The server still gets that, and `more` bytes of the same chunk. */
  cutAfter(text: string, more?: number): Promise<readonly number[]>;
}

/** Starts such a proxy on loopback, in front of the server at `url`. */
export async function startLossyLink(url: string): Promise<LossyLink> {
  const { hostname: host, port } = new URL(url);
  const sockets = new Set<Socket>();
  const live = new Set<Socket>();
  let trap: { text: string; more: number; resolve: (ports: readonly number[]) => void } | undefined;
  function cut(): readonly number[] {
    const ports = [...live].flatMap((upstream) => upstream.pause().localPort ?? []);
    live.clear();
    trap?.resolve(ports);
    trap = undefined;
    return ports;
  }
  const options = { noDelay: true, allowHalfOpen: true };
  const server = createServer(options, (client) => {
    if (link.loginDelayMs === Infinity) return void sockets.add(client.on("error", () => {}));
    const upstream = connect({ ...options, host, port: Number(port) });
    live.add(upstream);
    link.logins += 1;
    const toClient = createDelayLine(link.loginDelayMs + link.roundTripMs);
    const pass = (to: Socket, action: () => unknown): unknown =>
      to === client ? toClient(link.roundTripMs, action) : action();
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      sockets.add(from);
      from.on("error", () => {}).on("end", () => live.has(upstream) && pass(to, () => to.end()));
      from.on("close", () => {
        sockets.delete(from);
        if (live.delete(upstream)) pass(to, () => to.destroySoon());
      });
    }
    upstream.on("data", (chunk) => live.has(upstream) && pass(client, () => client.write(chunk)));
    client.on("data", (chunk: Buffer) => {
      if (!live.has(upstream)) return void client.pause();
      if (trap === undefined || !chunk.includes(trap.text)) return void upstream.write(chunk);
      upstream.write(chunk.subarray(0, chunk.indexOf(trap.text) + trap.text.length + trap.more));
      cut();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const link: LossyLink = {
    url: Object.assign(new URL(url), { host: `127.0.0.1:${(server.address() as AddressInfo).port}` }).href,
    loginDelayMs: 0,
    roundTripMs: 0,
    logins: 0,
    cut,
    cutAfter: (text, more = 0) => new Promise((resolve) => void (trap = { text, more, resolve })),
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
  return link;
}

/** Returns a function that runs actions in order, each after its delay. No delay begins until `firstMs` have passed. */
function createDelayLine(firstMs: number): (delayMs: number, action: () => unknown) => void {
  const opensAt = performance.now() + firstMs;
  let last = Promise.resolve();
  return (delayMs, action) => {
    const dueAt = Math.max(opensAt, performance.now()) + delayMs;
    last = last.then(async () => {
      const leftMs = dueAt - performance.now();
      if (leftMs > 0) await sleep(leftMs);
      action();
    });
  };
}
