import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";

import { freePort } from "../../../dev/process/ports.ts";

/** A TCP proxy that injects faults. It starts in "pass" mode. */
export interface Proxy extends AsyncDisposable {
  readonly address: string;
  /**
   * Changing the mode does not close existing connections.
   * - "pass": forwards everything.
   * - "swallow": drops responses.
   * - "sever": forwards a request, then closes the client's connection immediately.
   * - "stall": drops traffic in both directions.
   * - "refuse": closes new connections.
   */
  mode: "pass" | "swallow" | "sever" | "stall" | "refuse";
  /** How long each response is held back, in milliseconds. */
  delayMs: number;
  /** Closes every connection. */
  cut(): void;
  /** Stops listening, as if the target were down, until `up` is called. */
  down(): Promise<void>;
  up(): Promise<void>;
  /** Resolves once `count` more responses have been withheld, or requests in "stall" and "sever" mode. */
  withheld(count?: number): Promise<void>;
}

/** Starts a proxy in front of a loopback port. */
export async function startProxy(target: number): Promise<Proxy> {
  const connections = new Set<Socket>();
  let held = Promise.withResolvers<void>();
  let missing = 0;
  function withhold(): void {
    missing -= 1;
    if (missing === 0) held.resolve();
  }
  const server: Server = createServer((client) => {
    if (proxy.mode === "refuse") return void client.destroy();
    const broker = connect(target, "127.0.0.1");
    let isSevered = false;
    for (const socket of [client, broker]) {
      connections.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => {
        connections.delete(socket);
        client.destroy();
        if (isSevered) broker.end();
        else broker.destroy();
      });
    }
    client.on("data", (chunk: Buffer) => {
      if (proxy.mode === "stall") return withhold();
      broker.write(chunk);
      if (proxy.mode !== "sever") return;
      isSevered = true;
      client.destroy();
      withhold();
    });
    broker.on("data", (chunk: Buffer) => {
      if (proxy.mode === "swallow") withhold();
      else if (proxy.mode === "stall") return;
      else if (proxy.delayMs > 0) setTimeout(() => client.write(chunk), proxy.delayMs);
      else client.write(chunk);
    });
    return undefined;
  });
  // Another socket could take an ephemeral port while the proxy is down.
  const port = await freePort();
  server.listen(port, "127.0.0.1");
  await once(server, "listening");
  const proxy: Proxy = {
    address: `127.0.0.1:${port}`,
    mode: "pass",
    delayMs: 0,
    cut() {
      for (const socket of connections) socket.destroy();
    },
    withheld(count = 1) {
      missing = count;
      held = Promise.withResolvers();
      return held.promise;
    },
    async down() {
      const closed = once(server, "close");
      server.close();
      this.cut();
      await closed;
    },
    async up() {
      server.listen(port, "127.0.0.1");
      await once(server, "listening");
    },
    async [Symbol.asyncDispose]() {
      if (server.listening) await this.down();
    },
  };
  return proxy;
}
