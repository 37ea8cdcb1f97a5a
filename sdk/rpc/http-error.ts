import { base64Decode } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";
import { type Reason } from "../../core/reason.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";

/** An error in JSON: https://connectrpc.com/docs/protocol#error-end-stream */
interface ErrorJson {
  readonly code?: string;
  readonly message?: string;
  readonly details?: readonly { readonly type: string; readonly value: string }[];
}

/**
 * What a server that lies between says where it takes no message so large: what Weir says of one that is above its own limit, so that a publisher
 * makes its batches smaller.
 */
const MESSAGE_TOO_LARGE = {
  desc: ErrorInfoSchema,
  value: { domain: "weir", reason: "MESSAGE_TOO_LARGE" satisfies Reason },
};

/** What stands at the end of a stream. */
interface EndOfStreamJson {
  readonly error?: ErrorJson;
  readonly metadata?: Readonly<Record<string, readonly string[]>>;
}

/** What a status means that brings no error of Connect: https://connectrpc.com/docs/protocol#http-to-error-code */
const CODES: Readonly<Record<number, Code>> = {
  400: Code.Internal,
  401: Code.Unauthenticated,
  403: Code.PermissionDenied,
  404: Code.Unimplemented,
  413: Code.ResourceExhausted,
  429: Code.Unavailable,
  502: Code.Unavailable,
  503: Code.Unavailable,
  504: Code.Unavailable,
};

/** Header and trailer of a unary call. Both come as headers, the trailer's names behind "trailer-". */
export function splitTrailer(headers: Headers): [header: Headers, trailer: Headers] {
  const header = new Headers();
  const trailer = new Headers();
  headers.forEach((value, name) => {
    if (name.startsWith("trailer-")) trailer.append(name.slice("trailer-".length), value);
    else header.append(name, value);
  });
  return [header, trailer];
}

/** The error of a response that brings no message: the server's own, else what the status of a proxy or a stranger means. */
export async function errorOfResponse(response: Response): Promise<ConnectError> {
  const { status, headers } = response;
  const type = headers.get("content-type") ?? "no content type";
  const code = CODES[status] ?? Code.Unknown;
  const metadata = merge(...splitTrailer(headers));
  const isError = status !== 200 && /^application\/json\b/i.test(type);
  const error = isError ? errorOfJson(await response.json().catch(() => null), code, metadata) : undefined;
  const answer =
    error ??
    new ConnectError(
      `HTTP ${status} (${type}) is no answer of Weir's: check baseUrl and what lies between`,
      code,
      metadata,
    );
  if (status === 413 && answer.findDetails(ErrorInfoSchema).length === 0)
    answer.details.push(MESSAGE_TOO_LARGE);
  return answer;
}

/** The trailer out of the end of a stream. Throws the error that is there, with header and trailer as its metadata. */
export function readEndOfStream(data: Uint8Array, header: Headers): Headers {
  const { error, metadata } = JSON.parse(new TextDecoder().decode(data)) as EndOfStreamJson;
  const trailer = new Headers();
  for (const [name, values] of Object.entries(metadata ?? {})) {
    for (const value of values) trailer.append(name, value);
  }
  if (!error) return trailer;
  const all = merge(trailer, header);
  throw (
    errorOfJson(error, Code.Unknown, all) ??
    new ConnectError("The error that ended the stream cannot be read", Code.Unknown, all)
  );
}

/** Reads an error; undefined where it is none. */
function errorOfJson(json: unknown, otherwise: Code, metadata: Headers): ConnectError | undefined {
  try {
    const { code, message, details } = json as ErrorJson;
    if (code === undefined && message === undefined) return undefined;
    const name = code?.replace(/(?:^|_)([a-z])/g, (_, letter: string) => letter.toUpperCase());
    const error = new ConnectError(message ?? "", Code[name as keyof typeof Code] ?? otherwise, metadata);
    // So a server that passes it on to its own clients leaves the metadata out.
    error.isWireError = true;
    error.details = (details ?? []).map((detail) => ({ ...detail, value: base64Decode(detail.value) }));
    return error;
  } catch {
    return undefined;
  }
}

function merge(...parts: readonly Headers[]): Headers {
  const all = new Headers();
  for (const part of parts) part.forEach((value, name) => all.append(name, value));
  return all;
}
