import { base64Decode } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";
import { type Reason } from "../../lib/core/reason.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";

// Connect-Web ignores the error in the body when a stream is refused, and loses the status of a proxy's invalid JSON.
// Its own parser is private, so this file follows https://connectrpc.com/docs/protocol.

/** The protocol's codes for a response without a Connect error, and one for 413. */
const CODE_OF_STATUS: Readonly<Record<number, Code>> = {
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

interface ErrorJson {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly details?: readonly { readonly type: string; readonly value: string }[];
}

/** Makes a proxy's HTTP 413 look like Weir's own size error, so that a publisher shrinks its batches for both. */
const MESSAGE_TOO_LARGE = {
  desc: ErrorInfoSchema,
  value: { domain: "weir", reason: "MESSAGE_TOO_LARGE" satisfies Reason },
};

/** Returns the Connect error in the body or, if there is none, an error based on the HTTP status. */
export async function errorOfResponse(
  response: Pick<Response, "status" | "headers" | "json">,
): Promise<ConnectError> {
  const { status, headers } = response;
  const type = headers.get("content-type") ?? "no content type";
  const message = `Unexpected response: HTTP ${status} (${type}). Check baseUrl and any proxy in front of Weir.`;
  const metadata = [...headers].map(([name, value]): [string, string] => [
    name.replace(/^trailer-/, ""),
    value,
  ]);
  let error = new ConnectError(message, CODE_OF_STATUS[status], metadata);
  if (status !== 200 && /^application\/json\b/i.test(type)) {
    try {
      error = errorOfJson((await response.json()) as ErrorJson, error);
    } catch {
      // The body is not a Connect error.
    }
  }
  if (status === 413 && error.findDetails(ErrorInfoSchema).length === 0)
    error.details.push(MESSAGE_TOO_LARGE);
  return error;
}

function errorOfJson(json: ErrorJson, fallback: ConnectError): ConnectError {
  const message = json.message ?? "";
  if (!("code" in json || "message" in json) || typeof message !== "string") return fallback;
  const name = String(json.code).replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
  const code: unknown = Code[name as keyof typeof Code];
  const error = new ConnectError(message, typeof code === "number" ? code : fallback.code, fallback.metadata);
  error.details = (json.details ?? []).map((detail) => ({ ...detail, value: base64Decode(detail.value) }));
  // By this mark, a user's own Connect server knows the error of a call that it made from one that it raised.
  error.isWireError = true;
  return error;
}
