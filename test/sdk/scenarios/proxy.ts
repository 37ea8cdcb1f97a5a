import { once } from "node:events";
import { Agent, createServer, request } from "node:http";
import { type AddressInfo } from "node:net";

/** An HTTP proxy between one scenario's consumer and Weir. */
export interface Proxy extends Disposable {
  readonly baseUrl: string;
  /** How many requests for a method it has forwarded. */
  count(method: string): number;
  /** Closes the connection of every request, until `ms` after the next one for this method. */
  beginOutage(method: string, ms: number): void;
}

/** Starts a proxy for the server at `target`. */
export async function startProxy(target: string): Promise<Proxy> {
  const methods: string[] = [];
  const agent = new Agent({ keepAlive: true });
  let outage: { readonly method: string; readonly ms: number; endsAt?: number } | undefined;

  const server = createServer((incoming, outgoing) => {
    const method = incoming.url!.split("/").at(-1)!;
    if (outage?.method === method) outage.endsAt ??= performance.now() + outage.ms;
    if (outage !== undefined && performance.now() < (outage.endsAt ?? Infinity))
      return void outgoing.destroy();
    methods.push(method);
    const forwarded = request(target + incoming.url!, { method: "POST", headers: incoming.headers, agent });
    forwarded.on("response", (response) =>
      response.pipe(outgoing.writeHead(response.statusCode!, response.headers)),
    );
    forwarded.on("error", () => outgoing.destroy());
    // Weir must notice a consumer that cancels its wait.
    outgoing.on("close", () => outgoing.writableFinished || forwarded.destroy());
    incoming.pipe(forwarded);
  });
  // Otherwise a request can meet a connection that is just being closed.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");

  return {
    baseUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    count: (method) => methods.filter((each) => each === method).length,
    beginOutage: (method, ms) => void (outage = { method, ms }),
    [Symbol.dispose]() {
      server.close().closeAllConnections();
      agent.destroy();
    },
  };
}
