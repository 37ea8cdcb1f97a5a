import { type DescMethod, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  type ContextValues,
  createContextValues,
  type Interceptor,
  type Transport,
  type UnaryRequest,
} from "@connectrpc/connect";
import { runStreamingCall, runUnaryCall } from "@connectrpc/connect/protocol";

/** Runs the interceptors, within each call's timeout, in front of a transport that the user supplied. */
export function intercept(transport: Transport, interceptors: Interceptor[]): Transport {
  return {
    unary: (method, signal, timeoutMs, header, message, values) =>
      runUnaryCall({
        interceptors,
        ...(signal && { signal }),
        ...(timeoutMs && timeoutMs > 0 && { timeoutMs }),
        req: { ...requestOf(method, header, values), stream: false, method, message },
        next({ signal, header, message }) {
          // A publisher passes its events already encoded, as unknown fields, which JSON would drop.
          const decoded = message.$unknown
            ? fromBinary(method.input, toBinary(method.input, message))
            : message;
          return transport.unary(method, signal, timeoutMs, header, decoded as never, values);
        },
      }),
    stream: (method, signal, timeoutMs, header, message, values) =>
      runStreamingCall({
        interceptors,
        ...(signal && { signal }),
        ...(timeoutMs && timeoutMs > 0 && { timeoutMs }),
        req: { ...requestOf(method, header, values), stream: true, method, message },
        next: ({ signal, header }) => transport.stream(method, signal, timeoutMs, header, message, values),
      }),
  };
}

function requestOf(
  method: DescMethod,
  header: HeadersInit | undefined,
  contextValues: ContextValues = createContextValues(),
): Omit<UnaryRequest, "stream" | "method" | "message" | "signal"> {
  return {
    service: method.parent,
    requestMethod: "POST",
    url: "",
    header: new Headers(header),
    contextValues,
  };
}
