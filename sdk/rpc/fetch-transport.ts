import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { isWorkerd } from "../workerd.ts";
import { isNodeFetch, withoutHttp2 } from "./dispatcher.ts";
import { errorOfResponse } from "./http-error.ts";
import { closeIdleConnectionsOnFailure } from "./idle-connections.ts";
import { unwrapNextFetch, withoutNextCache } from "./next-fetch.ts";
import type { ClientOptions } from "./options.ts";

/** Creates a Connect-Web transport in binary protobuf. It follows no redirect, and a client cannot send a stream on it. */
export function createFetchTransport(baseUrl: string, userFetch: ClientOptions["fetch"]): Transport {
  closeIdleConnectionsOnFailure();
  const transport = createConnectTransport({
    baseUrl,
    useBinaryFormat: true,
    async fetch(url, init = {}) {
      // workerd lacks "error". Elsewhere, "manual" would make fetch copy each request.
      const redirect = isWorkerd() ? "manual" : "error";
      const response = await send(userFetch ?? fetch, url as string, { ...init, redirect });
      const type = response.headers.get("content-type")?.toLowerCase();
      const sent = init.headers instanceof Headers ? init.headers : new Headers(init.headers);
      if (response.status !== 200 || type !== sent.get("content-type")) throw await errorOfResponse(response);
      if (userFetch === undefined || type !== "application/connect+proto") return response;
      // A user's fetch may not pass the signal on, which would leave a stream's connection open.
      return new Response(
        response.body?.pipeThrough(new TransformStream(), { signal: init.signal! }),
        response,
      );
    },
  });
  return {
    ...transport,
    async stream(method, ...args) {
      if (method.methodKind === "server_streaming") return await transport.stream(method, ...args);
      // Connect-Web would open a WebSocket, which Weir does not serve.
      const message = `${method.name} needs Node.js, and cannot use the option fetch. Use weir.publisher() instead.`;
      throw new ConnectError(message, Code.Unimplemented);
    },
  };
}

/** Skips Next.js's cache, and no other wrapper of `fetch`. A program's own `fetch` chooses its own dispatcher. */
function send(fetch: NonNullable<ClientOptions["fetch"]>, url: string, init: RequestInit): Promise<Response> {
  const direct = isNodeFetch(fetch) ? fetch : unwrapNextFetch(fetch);
  return direct ? direct(url, withoutHttp2(init)) : fetch(url, withoutNextCache(init));
}
