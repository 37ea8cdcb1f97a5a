import { once } from "node:events";
import {
  createServer,
  type IncomingMessage,
  request as httpRequest,
  type Server,
  type ServerResponse,
} from "node:http";
import { request as httpsRequest } from "node:https";
import { text } from "node:stream/consumers";

/** Handles a request. The body is the text as it arrived, which a signature check needs. */
export type Route = (body: string, headers: Record<string, string>) => Promise<Reply> | Reply;

/** A text is sent as HTML, and an object as JSON. */
type Reply = readonly [status: number, body: string | object];

const MAX_BODY_BYTES = 64 * 1024;
const TAIL_PATH = "/weir.v1.TailService/TailEvents";

/** Serves routes such as "POST /orders" on loopback, and passes tails on to Weir. It stands in for your web framework and proxy. */
export async function serve(
  port: number,
  routes: ReadonlyMap<string, Route>,
  weirUrl: string,
): Promise<Server> {
  async function handle(request: IncomingMessage): Promise<Reply> {
    const route = routes.get(`${request.method} ${request.url!.split("?")[0]}`);
    if (route === undefined) return [404, { error: "Not found." }];
    if (request.method === "GET") return route("", {});
    if (!/^application\/json\b/.test(request.headers["content-type"] ?? ""))
      return [415, { error: "Send JSON, with Content-Type: application/json." }];
    if (!(Number(request.headers["content-length"]) <= MAX_BODY_BYTES))
      return [413, { error: `Send a Content-Length of at most ${MAX_BODY_BYTES}.` }];
    return route(await text(request), request.headers as Record<string, string>);
  }

  const server = createServer((request, response) => {
    if (request.url === TAIL_PATH) {
      forward(request, response, weirUrl + TAIL_PATH);
      return;
    }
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

/** Lets a page reach Weir at the shop's own origin. It adds no credentials: the page sends its own token. */
function forward(request: IncomingMessage, response: ServerResponse, url: string): void {
  const { authorization = "", "content-type": type = "" } = request.headers;
  const send = url.startsWith("https:") ? httpsRequest : httpRequest;
  const upstream = send(url, { method: "POST", headers: { authorization, "content-type": type } });
  const fail = (): void => void response.destroy();
  upstream.on("response", (answer) =>
    answer.on("error", fail).pipe(response.writeHead(answer.statusCode!, answer.headers)),
  );
  response.on("close", () => upstream.destroy());
  request.pipe(upstream).on("error", fail);
}
