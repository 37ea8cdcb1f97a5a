import { Code, type Interceptor, type StreamRequest } from "@connectrpc/connect";
import { abortable, abortableItems, causeOf } from "../http/deadlines.ts";
import { callKey, methodName, onAbort } from "./call.ts";
import { asInputError, type ErrorMapper } from "./error-mapper.ts";
import { toConnectError } from "./errors.ts";
import { checkKnownFields, rejectsUnknownFields } from "./unknown-fields.ts";

/**
 * Admits a call when its request has arrived. Ends it soon after its signal is aborted, even if the handler ignores the
 * signal, and gives every error a reason.
 */
export function createInterceptor(mapError: ErrorMapper): Interceptor {
  return (next) => async (request) => {
    const { method, signal } = request;
    const toError = (error: unknown): Error => mapError(causeOf(error, signal), methodName(method));
    async function* responseMessages<T>(source: AsyncIterable<T>): AsyncGenerator<T> {
      const iterator = source[Symbol.asyncIterator]();
      // A client that has stopped reading never resumes the handler, which may be holding a database connection.
      onAbort(signal, () => void iterator.return?.().catch(() => undefined));
      try {
        yield* abortableItems({ [Symbol.asyncIterator]: () => iterator }, signal);
      } catch (error) {
        throw toError(error);
      }
    }
    const call = request.contextValues.get(callKey);
    if (call !== undefined) call.read = true;
    const inner = request.stream ? { ...request, message: requestMessages(request) } : request;
    try {
      // A unary call frees its slots before the response is sent, so a client that is slow to read it holds none.
      using _ = request.stream ? undefined : await call?.admit?.();
      if (method.methodKind === "unary") call?.reservation.release();
      if (!request.stream && rejectsUnknownFields(method)) checkKnownFields(method, request.message);
      const response = await abortable(next(inner), signal);
      return response.stream ? { ...response, message: responseMessages(response.message) } : response;
    } catch (error) {
      throw toError(error);
    }
  };
}

/** The messages of a streaming request. They are parsed while the handler runs, and parse errors are the client's. */
async function* requestMessages({
  method,
  header,
  message,
  contextValues,
}: StreamRequest): StreamRequest["message"] {
  // connect-node reports a wrong number of messages as UNIMPLEMENTED, as the protocols require. Connect clients get a clearer message.
  const needsOne =
    method.methodKind === "server_streaming" && !/^application\/grpc/i.test(header.get("content-type") ?? "");
  let count = 0;
  try {
    for await (const each of message) {
      count += 1;
      if (needsOne && count > 1) break;
      yield each;
    }
  } catch (error) {
    throw asInputError(error);
  }
  if (needsOne && count !== 1) {
    throw toConnectError({
      code: Code.Unimplemented,
      reason: "INVALID_REQUEST",
      message:
        "The body must be exactly one enveloped message: a zero byte, a four-byte length, and the message.",
    });
  }
  // The handler of a server stream starts only after this generator has finished.
  await contextValues.get(callKey)?.admit?.();
}
