import { once } from "node:events";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { text } from "node:stream/consumers";

/** Handles a POST. The body is the text as it arrived, which a signature check needs. */
export type Route = (body: string, headers: Record<string, string>) => Promise<Reply> | Reply;

type Reply = readonly [status: number, json: unknown];

const MAX_BODY_BYTES = 64 * 1024;

/** Serves POST routes on loopback. It stands in for your web framework. */
export async function serve(port: number, routes: ReadonlyMap<string, Route>): Promise<Server> {
  async function handle(request: IncomingMessage): Promise<Reply> {
    const route = request.method === "POST" ? routes.get(request.url ?? "") : undefined;
    if (route === undefined) return [404, { error: "Not found." }];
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
      .then(([status, json]) =>
        response.writeHead(status, { "content-type": "application/json" }).end(`${JSON.stringify(json)}\n`),
      );
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  return server;
}
