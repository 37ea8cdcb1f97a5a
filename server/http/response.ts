import { type HttpResponse, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { discardBody, stopSending } from "./request-body.ts";

/** A response with `value` as its JSON body. */
export function jsonResponse(status: number, value: unknown): HttpResponse {
  return textResponse(status, `${JSON.stringify(value)}\n`, "application/json");
}

/** A response with a text body. */
export function textResponse(
  status: number,
  text: string,
  contentType = "text/plain; charset=utf-8",
): HttpResponse {
  return { status, headers: { "content-type": contentType }, body: text };
}

/** Writes the response, even if the request body is unread. Does nothing if the client has disconnected. */
export async function writeResponse(
  reply: HttpResponse,
  request: ServerRequest,
  response: ServerResponse,
): Promise<void> {
  await discardBody(request, response);
  if (response.destroyed || response.headersSent) return;
  stopSending(request);
  response.writeHead(reply.status, { ...reply.headers, "content-length": Buffer.byteLength(reply.body) });
  if (request.method === "HEAD") response.end();
  else response.end(reply.body);
}
