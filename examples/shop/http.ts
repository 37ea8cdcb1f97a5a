import { once } from "node:events";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { text } from "node:stream/consumers";

/** Handles a request. The body is the text as it arrived, which a signature check needs. */
export type Route = (body: string, headers: Record<string, string>) => Promise<Reply> | Reply;

/** A text is sent as HTML, and an object as JSON. */
type Reply = readonly [status: number, body: string | object];

const MAX_BODY_BYTES = 64 * 1024;

/** Serves routes such as "POST /orders" on loopback. It stands in for your web framework. */
export async function serve(port: number, routes: ReadonlyMap<string, Route>): Promise<Server> {
  async function handle(request: IncomingMessage): Promise<Reply> {
    const route = routes.get(`${request.method} ${request.url}`);
    if (route === undefined) return [404, { error: "Not found." }];
    if (request.method === "GET") return route("", {});
    if (!/^application\/json\b/.test(request.headers["content-type"] ?? ""))
      return [415, { error: "Send JSON, with Content-Type: application/json." }];
    if (!(Number(request.headers["content-length"]) <= MAX_BODY_BYTES))
      return [413, { error: `Send a Content-Length of at most ${MAX_BODY_BYTES}.` }];
    return route(await text(request), request.headers as Record<string, string>);
  }

  const server = createServer((request, response) => {
    void handle(request)
      .catch((error: unknown): Reply => {
        if (error instanceof SyntaxError) return [400, { error: "The body is not valid JSON." }];
        console.error(error);
        return [500, { error: "Internal error." }];
      })
      .then(([status, body]) =>
        typeof body === "string"
          ? response.writeHead(status, { "content-type": "text/html", "cache-control": "no-store" }).end(body)
          : response
              .writeHead(status, { "content-type": "application/json" })
              .end(`${JSON.stringify(body)}\n`),
      );
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  return server;
}
