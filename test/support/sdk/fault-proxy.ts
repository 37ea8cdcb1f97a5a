import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** A TCP proxy that injects network faults in front of a server. */
export interface FaultProxy extends AsyncDisposable {
  /** Such as "http://127.0.0.1:40123". */
  readonly baseUrl: string;
  /** Sends new connections to another base URL. */
  target(baseUrl: string): void;
  /** Destroys every connection. */
  cut(): void;
  /** Forwards the next request, then destroys its connection instead of forwarding the response. */
  loseNextAnswer(): void;
  /** Stops forwarding in both directions until `resume`. */
  stall(): void;
  /** Stalls once this many more bytes of responses have been forwarded, and then resolves. */
  stallAfter(bytes: number): Promise<void>;
  resume(): void;
  /** The number of open connections. */
  readonly connections: number;
}

/** Starts a proxy for the server at `baseUrl`. */
export async function startFaultProxy(baseUrl: string): Promise<FaultProxy> {
  const pairs = new Set<readonly [Socket, Socket]>();
  let { port, hostname } = new URL(baseUrl);
  let isLosing = false;
  let isStalled = false;
  let onForwarded: ((bytes: number) => void) | undefined;

  const server = createServer((client) => {
    const upstream = connect(Number(port), hostname);
    const pair = [client, upstream] as const;
    pairs.add(pair);
    const end = (): void => {
      pairs.delete(pair);
      for (const socket of pair) socket.destroy();
    };
    for (const socket of pair) {
      socket.on("error", end).on("close", end);
      if (isStalled) socket.pause();
    }
    client.on("data", (chunk) => void upstream.write(chunk));
    upstream.on("data", (chunk) => {
      if (isLosing) {
        isLosing = false;
        end();
      } else {
        client.write(chunk);
        onForwarded?.(chunk.length);
      }
    });
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");

  const cut = (): void => {
    for (const [client, upstream] of pairs) {
      client.destroy();
      upstream.destroy();
    }
  };
  const each = (act: (socket: Socket) => void): void => {
    for (const socket of [...pairs].flat()) act(socket);
  };
  const stall = (): void => {
    isStalled = true;
    each((socket) => socket.pause());
  };
  return {
    baseUrl: `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`,
    target: (url) => void ({ port, hostname } = new URL(url)),
    cut,
    loseNextAnswer: () => void (isLosing = true),
    stall,
    stallAfter: (bytes) =>
      new Promise((resolve) => {
        let left = bytes;
        onForwarded = (forwarded) => {
          left -= forwarded;
          if (left > 0) return;
          onForwarded = undefined;
          stall();
          resolve();
        };
      }),
    resume() {
      isStalled = false;
      each((socket) => socket.resume());
    },
    get connections() {
      return pairs.size;
    },
    async [Symbol.asyncDispose]() {
      cut();
      server.close();
      await once(server, "close");
    },
  };
}
