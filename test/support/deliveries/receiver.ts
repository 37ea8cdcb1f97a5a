import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

/** A request that a receiver got. */
export interface Received {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** The CloudEvent id, from the structured body or the ce-id header. */
  readonly eventId: string;
}

/** Returns the status to send, or nothing if it responds by itself or never. */
export type Respond = (request: Received, response: ServerResponse) => number | void | Promise<number | void>;

/** A webhook endpoint on loopback. */
export interface Receiver extends AsyncDisposable {
  readonly url: string;
  readonly requests: readonly Received[];
  /** The event ids of the requests so far, in order of arrival. */
  eventIds(): string[];
  /** The requests that have no response yet, and the most there have been. */
  readonly open: { readonly now: number; readonly max: number };
  respond: Respond;
}

/** How a receiver differs from a webhook's. */
interface Protocol {
  eventIdOf(body: Buffer, headers: IncomingHttpHeaders): string;
  /** Sends the status that `respond` gave. */
  answer(request: Received, response: ServerResponse, status: number): void;
}

const WEBHOOK: Protocol = {
  eventIdOf: (body, headers) =>
    String(headers["ce-id"] ?? (body.at(0) === 0x7b ? JSON.parse(String(body)).id : "")),
  answer: (_, response, status) => void response.writeHead(status).end(),
};

export async function startReceiver(
  respond: Respond = () => 200,
  protocol: Protocol = WEBHOOK,
): Promise<Receiver> {
  const requests: Received[] = [];
  const open = { now: 0, max: 0 };
  // In the binary format, an event's attributes can exceed the default limit on headers.
  const server = createServer({ maxHeaderSize: 1_048_576 }, (request, response) => {
    open.max = Math.max(open.max, (open.now += 1));
    response.once("close", () => (open.now -= 1));
    void buffer(request)
      .then(async (body) => {
        const { method = "", url: path = "", headers } = request;
        const eventId = protocol.eventIdOf(body, headers);
        const received = { method, path, headers, body, eventId };
        requests.push(received);
        const status = await receiver.respond(received, response);
        if (typeof status === "number") protocol.answer(received, response, status);
      })
      .catch(() => response.destroy());
  });
  // The test's process can stall. It must not then drop connections, or close idle ones on which a request has arrived.
  server.keepAliveTimeout = 0;
  await once(server.listen({ port: 0, host: "127.0.0.1", backlog: 4_096 }), "listening");
  const receiver: Receiver = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`,
    requests,
    eventIds: () => requests.map(({ eventId }) => eventId),
    open,
    respond,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
  return receiver;
}
