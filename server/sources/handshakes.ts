import { Code } from "@connectrpc/connect";
import { type HeaderOf } from "#core/signatures/signed-text.ts";
import { createFinder } from "#core/sources/event.ts";
import { answerHandshake, type HandshakeResult, hasHandshake } from "#core/sources/handshake.ts";
import { type HttpResponse } from "../http/exchange.ts";
import { type HttpCall } from "../http/http-routes.ts";
import { methodNotAllowed, toConnectError } from "../rpc/errors.ts";
import { type LoadedSource } from "./loaded.ts";

/** The most that is parsed of a body without a signature. */
const MAX_UNSIGNED_BYTES = 1_024;

/** The response with an answer, which no browser takes for another type. Throws if a handshake gets none. */
export function toResponse(result: HandshakeResult): HttpResponse {
  if ("problem" in result)
    throw toConnectError({
      code: Code.PermissionDenied,
      reason: "HANDSHAKE_REJECTED",
      message: result.problem,
    });
  const headers = { "content-type": result.contentType, "x-content-type-options": "nosniff" };
  return { status: 200, headers, body: result.body };
}

/** Answers a request that is no POST, and throws unless it is the provider's handshake. */
export function answerOtherMethod(source: LoadedSource, call: HttpCall, header: HeaderOf): HttpResponse {
  const hasGet = hasHandshake(source.inbound, "verify token");
  if (call.method !== "GET" || !hasGet)
    throw methodNotAllowed(call.method, hasGet ? ["GET", "POST"] : ["POST"]);
  const find = createFinder({ header, query: call.rawQuery, body: call.body });
  const result = answerHandshake(source.inbound, find, "verify token", source.secretsFor?.());
  if (result !== undefined) return toResponse(result);
  throw methodNotAllowed("a GET without the parameters of the provider's handshake", ["POST"]);
}

/** Reads the body of a request without a signature, if its provider has such a handshake. Returns the answer if it is one. */
export async function answerUnsigned(
  { inbound }: LoadedSource,
  call: HttpCall,
  header: HeaderOf,
): Promise<HttpResponse | undefined> {
  if (!hasHandshake(inbound, "none")) return undefined;
  const chunks: Uint8Array[] = [];
  try {
    await call.readChunks(MAX_UNSIGNED_BYTES, (chunk) => void chunks.push(chunk));
  } catch {
    // The missing signature is the better explanation.
    return undefined;
  }
  const result = answerHandshake(inbound, createFinder({ header, body: Buffer.concat(chunks) }), "none");
  return result && toResponse(result);
}
