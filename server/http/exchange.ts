import { type connectNodeAdapter } from "@connectrpc/connect-node";

/** Handles an HTTP/1.1 or HTTP/2 request. Never throws. */
export type RequestHandler = ReturnType<typeof connectNodeAdapter>;

/** An HTTP/1.1 or HTTP/2 request. */
export type ServerRequest = Parameters<RequestHandler>[0];

/** An HTTP/1.1 or HTTP/2 response. */
export type ServerResponse = Parameters<RequestHandler>[1];

/** A complete response, held in memory and not yet written. */
export interface HttpResponse {
  readonly status: number;
  /** Names are lower case. content-length is added when the response is written. */
  readonly headers: Readonly<Record<string, string>>;
  /** A string is sent as UTF-8 in the same write as the headers. Bytes need a second buffer. */
  readonly body: Uint8Array | string;
}
