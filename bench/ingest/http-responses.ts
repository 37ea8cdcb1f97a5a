/** An HTTP/1.1 response. */
export interface HttpResponse {
  readonly status: number;
  /** The raw body. A chunked body still contains its chunk sizes. */
  readonly body: string;
}

const END = Buffer.from("\r\n\r\n");
const LAST_CHUNK = Buffer.from("0\r\n\r\n");

/**
 * Splits one connection's bytes into responses, parsing as little as possible. Supports content-length, and chunked
 * encoding without trailers.
 */
export function createResponseReader(onResponse: (response: HttpResponse) => void): (chunk: Buffer) => void {
  let rest: Buffer = Buffer.alloc(0);
  return (chunk) => {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    for (;;) {
      const headEnd = rest.indexOf(END);
      if (headEnd < 0) return;
      const head = rest.toString("latin1", 0, headEnd);
      const bodyStart = headEnd + END.length;
      const end = endOfBody(head, rest, bodyStart);
      if (end === undefined) return;
      const body = rest.toString("utf8", bodyStart, end);
      rest = rest.subarray(end);
      onResponse({ status: Number(head.slice(9, 12)), body });
    }
  };
}

function endOfBody(head: string, bytes: Buffer, start: number): number | undefined {
  const length = /\r\ncontent-length: *(\d+)/i.exec(head)?.[1];
  if (length !== undefined) {
    const end = start + Number(length);
    return bytes.length < end ? undefined : end;
  }
  const last = bytes.indexOf(LAST_CHUNK, start);
  return last < 0 ? undefined : last + LAST_CHUNK.length;
}
