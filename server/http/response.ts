import { type HttpResponse, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { discardBody, stopSending } from "./request-body.ts";

/** An answer whose body is the JSON text of `value`. */
export function jsonResponse(status: number, value: unknown): HttpResponse {
  return textResponse(status, `${JSON.stringify(value)}\n`, "application/json");
}

/** An answer of text. */
export function textResponse(
  status: number,
  text: string,
  contentType = "text/plain; charset=utf-8",
): HttpResponse {
  return { status, headers: { "content-type": contentType }, body: text };
}

/** Writes the answer, also where the request's body was not read; nothing where the client has gone. */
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
