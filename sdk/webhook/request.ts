import { concatBytes, encodeUtf8 } from "../../lib/core/encoding/utf8.ts";
import { WebhookError } from "./error.ts";

/** A Fetch `Request`, a request of Node.js or Express, or any object with the headers and the raw body. */
export interface IncomingWebhook {
  /** `Headers`, or an object with names in any case. */
  readonly headers:
    | { forEach(visit: (value: string, name: string) => void): void }
    | Readonly<Record<string, string | readonly string[] | undefined>>;
  /** Bytes, text or an unread stream. If it is absent, the request itself is read as a stream. */
  readonly body?: unknown;
}

/** The request's headers, by lower-case name. */
export function readHeaders({ headers }: IncomingWebhook): ReadonlyMap<string, string> {
  const read = new Map<string, string>();
  const add = (value: string | readonly string[] | undefined, name: string): void => {
    if (value !== undefined) read.set(name.toLowerCase(), [value].flat().join(", "));
  };
  if (typeof headers.forEach === "function") headers.forEach(add);
  else for (const [name, value] of Object.entries(headers)) add(value, name);
  return read;
}

/** The raw body. Throws a TypeError if other code has consumed it, and a WebhookError if a stream is too long. */
export async function readBody(request: IncomingWebhook, maxBytes: number): Promise<Uint8Array> {
  const { body, bodyUsed, readableDidRead } = request as IncomingWebhook & Consumed;
  if (typeof body === "string") return encodeUtf8(body);
  if (body instanceof ArrayBuffer) return new Uint8Array(body);
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength);
  if (body === null) return new Uint8Array();
  // Express 4 sets `body` to {} even if no parser has read the request.
  const stream = [body, request].find(isStream);
  if (stream === undefined || bodyUsed === true || readableDidRead === true) {
    throw new TypeError(
      'The signature covers the raw body, which is missing or has already been parsed. Pass the body as bytes or text. In Express, put express.raw({ type: "*/*" }) on this route, ahead of express.json().',
    );
  }
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of stream) {
    const bytes = typeof chunk === "string" ? encodeUtf8(chunk) : chunk;
    length += bytes.length;
    if (length > maxBytes)
      throw new WebhookError("TOO_LARGE", `The body is longer than ${maxBytes} bytes (maxBodyBytes).`);
    chunks.push(bytes);
  }
  return concatBytes(chunks);
}

/** How Fetch and Node.js say that a body has been read. */
interface Consumed {
  readonly bodyUsed?: boolean;
  readonly readableDidRead?: boolean;
}

function isStream(value: unknown): value is AsyncIterable<Uint8Array | string> {
  return typeof value === "object" && value !== null && Symbol.asyncIterator in value;
}
