import { once } from "node:events";
import { type AddressInfo, type Server, type Socket } from "node:net";

import { type Receiver, startReceiver } from "./receiver.ts";

/** Listens on a free loopback port. Disposing of the result closes the server and its connections. */
export async function listen(
  server: Server,
  scheme = "http",
): Promise<Disposable & { readonly url: string }> {
  const sockets = new Set<Socket>();
  server.on("connection", (socket: Socket) => sockets.add(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}/hook`,
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** A token endpoint that grants "token-1", "token-2" and so on, with these further fields, to any client. */
export function startTokenEndpoint(fields: object = { expires_in: 3_600 }): Promise<Receiver> {
  let granted = 0;
  return startReceiver((_, response) => {
    granted += 1;
    response.end(JSON.stringify({ access_token: `token-${granted}`, token_type: "Bearer", ...fields }));
  });
}
