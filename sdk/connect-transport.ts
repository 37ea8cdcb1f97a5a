import {
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  type ContextValues,
  createContextValues,
  type Interceptor,
  type Transport,
} from "@connectrpc/connect";
import { createMethodUrl, runStreamingCall, runUnaryCall } from "@connectrpc/connect/protocol";
import { errorOfResponse, readEndOfStream, splitTrailer } from "./rpc/http-error.ts";
import { COMPRESSED, encodeEnvelope, END_OF_STREAM, readEnvelopes } from "./envelope.ts";
import { MAX_TIMER_MS } from "./timers.ts";

/** What all calls have in common. */
export interface ConnectTransportOptions {
  /** The URL that the methods' paths are added to. */
  readonly baseUrl: string;
  /** What surrounds every call, the outermost first. */
  readonly interceptors: Interceptor[];
  /** The deadline of a call that brings none, in milliseconds. */
  readonly defaultTimeoutMs: number;
}

/**
 * The Connect protocol (https://connectrpc.com/docs/protocol) over fetch, in protobuf, for methods that take one message. A
 * `timeoutMs` of 0 or less, or of Infinity, is no deadline; NaN is refused with a TypeError.
 *
 * It does what the transport of connect-web does. That one brings the JSON form of protobuf along: a fifth of what a page
 * would load, and never used.
 */
export function createConnectTransport(options: ConnectTransportOptions): Transport {
  const { baseUrl, interceptors } = options;
  const defaultTimeoutMs = deadlineOf(options.defaultTimeoutMs);

  const prepare = (
    method: DescMethod,
    signal: AbortSignal | undefined,
    ownTimeoutMs = defaultTimeoutMs,
    headers: HeadersInit | undefined,
    contextValues: ContextValues = createContextValues(),
  ) => {
    const timeoutMs = deadlineOf(ownTimeoutMs);
    const header = new Headers(headers);
    header.set("content-type", contentTypeOf(method));
    header.set("connect-protocol-version", "1");
    if (timeoutMs > 0) header.set("connect-timeout-ms", String(timeoutMs));
    const url = createMethodUrl(baseUrl, method);
    return {
      call: { interceptors, ...(signal && { signal }), ...(timeoutMs > 0 && { timeoutMs }) },
      request: { service: method.parent, requestMethod: "POST", url, header, contextValues },
    };
  };

  return {
    unary(method, signal, timeoutMs, headers, message, contextValues) {
      const { call, request } = prepare(method, signal, timeoutMs, headers, contextValues);
      return runUnaryCall({
        ...call,
        req: { ...request, stream: false, method, message },
        next: async (req) => {
          const response = await post(method, req, encode(method.input, req.message));
          const [header, trailer] = splitTrailer(response.headers);
          const output = decode(method.output, new Uint8Array(await response.arrayBuffer()));
          return { stream: false, service: method.parent, method, header, trailer, message: output };
        },
      });
    },

    stream(method, signal, timeoutMs, headers, input, contextValues) {
      const { call, request } = prepare(method, signal, timeoutMs, headers, contextValues);
      return runStreamingCall({
        ...call,
        req: { ...request, stream: true, method, message: input },
        next: async (req) => {
          if (method.methodKind !== "server_streaming") {
            throw new ConnectError(
              `fetch cannot send the stream that ${method.name} takes`,
              Code.Unimplemented,
            );
          }
          const { value } = await req.message[Symbol.asyncIterator]().next();
          const response = await post(method, req, encodeEnvelope(encode(method.input, value)));
          const trailer = new Headers();
          const message = readMessages(method.output, response, trailer);
          return { ...req, header: response.headers, trailer, message };
        },
      });
    },
  };
}

/** A deadline as both a timer and the header take it, in whole milliseconds; 0 for none. */
function deadlineOf(timeoutMs: number): number {
  if (Number.isNaN(timeoutMs)) throw new TypeError("timeoutMs must be a number of milliseconds, not NaN");
  return timeoutMs === Infinity ? 0 : Math.min(Math.ceil(timeoutMs), MAX_TIMER_MS);
}

function contentTypeOf({ methodKind }: DescMethod): string {
  return methodKind === "unary" ? "application/proto" : "application/connect+proto";
}

/** Sends a request; throws what the server answers instead of a message. */
async function post(
  method: DescMethod,
  { url, header, signal }: { url: string; header: Headers; signal: AbortSignal },
  body: Uint8Array<ArrayBuffer>,
): Promise<Response> {
  const response = await fetch(url, { method: "POST", headers: header, body, signal, redirect: "error" });
  const type = response.headers.get("content-type");
  if (response.status === 200 && type?.toLowerCase() === contentTypeOf(method)) return response;
  throw await errorOfResponse(response);
}

/** The messages of a stream. What comes at its end is added to `trailer`, or thrown where it is an error. */
async function* readMessages<T extends DescMessage>(
  output: T,
  response: Response,
  trailer: Headers,
): AsyncGenerator<MessageShape<T>> {
  let isComplete = false;
  for await (const { flags, data } of readEnvelopes(response.body)) {
    if ((flags & COMPRESSED) !== 0) {
      throw new ConnectError("the server compressed a message, which it was not asked for", Code.Internal);
    }
    if ((flags & END_OF_STREAM) === 0) {
      yield decode(output, data);
    } else {
      readEndOfStream(data, response.headers).forEach((value, name) => trailer.append(name, value));
      isComplete = true;
    }
  }
  if (!isComplete) throw new ConnectError("the stream broke off", Code.Unknown);
}

function encode<T extends DescMessage>(input: T, message: MessageShape<T>): Uint8Array<ArrayBuffer> {
  try {
    return toBinary(input, message);
  } catch (error) {
    throw ConnectError.from(error, Code.Internal);
  }
}

function decode<T extends DescMessage>(output: T, bytes: Uint8Array): MessageShape<T> {
  try {
    return fromBinary(output, bytes);
  } catch (error) {
    throw ConnectError.from(error, Code.Internal);
  }
}
