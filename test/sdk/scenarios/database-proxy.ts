import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";

type DatabaseStep = "hangConnections" | "loseCommitReplies" | "repairDatabase";

/** A TCP proxy in front of the handlers' database, which can withhold its replies. */
export interface DatabaseProxy extends Disposable {
  readonly url: string;
  take(step: DatabaseStep): void;
  /** Closes the open connections, and sends new ones to the database at `url`. */
  switchServer(): void;
  /** Sends the replies that were withheld, so that the pool can close. */
  resume(): Promise<void>;
}

/** Starts a proxy for the database at `url`. With `oldPort`, it leads to that server until `switchServer`. */
export async function startDatabaseProxy(url: string, oldPort?: number): Promise<DatabaseProxy> {
  const { hostname, port } = new URL(url);
  const upstreams: Socket[] = [];
  let state: DatabaseStep = "repairDatabase";
  let target = oldPort ?? Number(port);
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: target, host: hostname, noDelay: true });
    upstreams.push(upstream);
    for (const socket of [client, upstream])
      socket.on("error", () => {}).on("close", () => (client.destroy(), upstream.destroy()));
    client.pipe(upstream);
    upstream.on("data", (chunk: Buffer) => {
      if (state === "loseCommitReplies" && chunk.includes("COMMIT\0")) {
        state = "repairDatabase";
        upstream.pause().unshift(chunk);
      } else client.write(chunk);
    });
    if (state === "hangConnections") upstream.pause();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: Object.assign(new URL(url), { host: `127.0.0.1:${(server.address() as AddressInfo).port}` }).href,
    take: (step) => void (state = step),
    switchServer() {
      target = Number(port);
      for (const upstream of upstreams) upstream.destroy();
    },
    async resume() {
      for (const upstream of upstreams) upstream.resume();
      // A stream emits its buffered data only in the next tick.
      await setImmediate();
    },
    [Symbol.dispose]() {
      server.close();
      for (const upstream of upstreams) upstream.destroy();
    },
  };
}
