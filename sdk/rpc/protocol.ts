import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import {
  createMethodUrl,
  encodeEnvelope,
  type EnvelopedMessage,
  transformSplitEnvelope,
} from "@connectrpc/connect/protocol";
import {
  endStreamFlag,
  endStreamFromJson,
  requestHeader,
  trailerDemux,
} from "@connectrpc/connect/protocol-connect";
import { fetchOrThrow } from "./http-error.ts";
import type { ClientOptions } from "./options.ts";

// Connect's own transports race each read of a stream against one promise that lasts as long as the call. On Node.js 20
// to 24, that keeps every message in memory until the stream ends. So this transport is built from Connect's parts.

interface HttpStream {
  readonly header: Headers;
  readonly body: AsyncIterable<Uint8Array>;
}

/** Posts a streamed body. Rejects unless the response is a Connect stream, whose body must end when the signal aborts. */
export type PostStream = (
  request: HttpStream & { readonly url: string; readonly signal: AbortSignal },
) => Promise<HttpStream>;

/** The message of the error for a response that lacks its end. */
export const TRUNCATED = "The stream ended unexpectedly.";

/**
 * Speaks the Connect protocol in binary protobuf over fetch. Only with `postStream` can a client send a stream. The
 * caller must abort a call's signal at its timeout, and once it is no longer needed.
 */
export function createHttpTransport(
  baseUrl: string,
  fetch: ClientOptions["fetch"],
  postStream?: PostStream,
): Transport {
  const post = (
    method: DescMethod,
    headers: Headers,
    body: BodyInit,
    signal?: AbortSignal,
  ): Promise<Response> =>
    fetchOrThrow(
      createMethodUrl(baseUrl, method),
      { method: "POST", headers, body, signal: signal ?? null },
      fetch,
    );

  return {
    async unary(method, signal, timeoutMs, callHeader, input) {
      const sent = requestHeader(method.methodKind, true, timeoutMs || undefined, callHeader, false);
      const response = await post(method, sent, encode(method.input, input), signal);
      const [header, trailer] = trailerDemux(response.headers);
      const message = decode(method.output, new Uint8Array(await response.arrayBuffer()));
      return { stream: false, service: method.parent, method, header, trailer, message };
    },

    async stream(method, signal = new AbortController().signal, timeoutMs, callHeader, input) {
      // fetch has a user agent of its own.
      const header = requestHeader(method.methodKind, true, timeoutMs || undefined, callHeader, !!postStream);
      const body = encodeAll(method.input, input);
      onAbort(signal, () => body.return());
      let response: HttpStream;
      if (postStream) {
        response = await postStream({ url: createMethodUrl(baseUrl, method), header, body, signal });
      } else if (method.methodKind === "server_streaming") {
        const fetched = await post(method, header, (await body.next()).value as BodyInit, signal);
        response = { header: fetched.headers, body: chunksOf(fetched, signal) };
      } else {
        const message = `${method.name} needs Node.js, and cannot use the option fetch. Use weir.publisher() instead.`;
        throw new ConnectError(message, Code.Unimplemented);
      }
      const trailer = new Headers();
      const message = decodeAll(method.output, response, trailer);
      return { stream: true, service: method.parent, method, header: response.header, trailer, message };
    },
  };
}

function encode<T extends DescMessage>(schema: T, message: MessageInitShape<T>): Uint8Array<ArrayBuffer> {
  try {
    return toBinary(schema, create(schema, message));
  } catch (error) {
    throw new ConnectError(`serialize binary: ${(error as Error).message}`, Code.Internal);
  }
}

function decode<T extends DescMessage>(schema: T, bytes: Uint8Array): MessageShape<T> {
  try {
    return fromBinary(schema, bytes);
  } catch (error) {
    throw new ConnectError(`parse binary: ${(error as Error).message}`, Code.Internal);
  }
}

async function* encodeAll<T extends DescMessage>(
  schema: T,
  messages: AsyncIterable<MessageInitShape<T>>,
): AsyncGenerator<Uint8Array, void> {
  for await (const message of messages) yield encodeEnvelope(0, encode(schema, message));
}

/** Yields a response's messages, and then throws its error or fills in the trailer. */
async function* decodeAll<T extends DescMessage>(
  schema: T,
  { header, body }: HttpStream,
  trailer: Headers,
): AsyncIterable<MessageShape<T>> {
  let hasEnded = false;
  for await (const { flags, data } of envelopesOf(body)) {
    if (hasEnded || (flags !== 0 && flags !== endStreamFlag))
      throw new ConnectError("The stream has a compressed or unexpected message.", Code.Internal);
    if (flags === 0) {
      yield decode(schema, data);
      continue;
    }
    hasEnded = true;
    const { error, metadata } = endStreamFromJson(data);
    header.forEach((value, name) => error?.metadata.append(name, value));
    if (error) throw error;
    metadata.forEach((value, name) => trailer.set(name, value));
  }
  if (!hasEnded) throw new ConnectError(TRUNCATED);
}

async function* envelopesOf(body: HttpStream["body"]): AsyncIterable<EnvelopedMessage> {
  try {
    yield* transformSplitEnvelope(Infinity)(body);
  } catch (error) {
    // Connect reports a body that ends in mid-message as INVALID_ARGUMENT, which would stop a tail from reconnecting.
    throw ConnectError.from(error).code === Code.InvalidArgument ? new ConnectError(TRUNCATED) : error;
  }
}

async function* chunksOf(response: Response, signal: AbortSignal): AsyncIterable<Uint8Array> {
  if (response.body === null) return;
  const reader = response.body.getReader();
  // A user's fetch may not pass the signal on.
  onAbort(signal, () => reader.cancel());
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) yield chunk.value;
}

function onAbort(signal: AbortSignal, cleanUp: () => Promise<unknown>): void {
  const run = (): void => void cleanUp().catch(() => {});
  if (signal.aborted) run();
  else signal.addEventListener("abort", run);
}
