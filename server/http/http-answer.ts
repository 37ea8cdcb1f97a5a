import { type HttpAnswer, type ServerRequest, type ServerResponse } from "./exchange.ts";
import { discardBody, stopSending } from "./request-body.ts";

/** An answer whose body is the JSON text of `value`. */
export function jsonAnswer(status: number, value: unknown): HttpAnswer {
  return textAnswer(status, `${JSON.stringify(value)}\n`, "application/json");
}

/** An answer of text. */
export function textAnswer(
  status: number,
  text: string,
  contentType = "text/plain; charset=utf-8",
): HttpAnswer {
  return { status, headers: { "content-type": contentType }, body: text };
}

/** Writes the answer, also where the request's body was not read; nothing where the client has gone. */
export async function writeAnswer(
  answer: HttpAnswer,
  request: ServerRequest,
  response: ServerResponse,
): Promise<void> {
  await discardBody(request, response);
  if (response.destroyed || response.headersSent) return;
  stopSending(request);
  response.writeHead(answer.status, { ...answer.headers, "content-length": Buffer.byteLength(answer.body) });
  if (request.method === "HEAD") response.end();
  else response.end(answer.body);
}
