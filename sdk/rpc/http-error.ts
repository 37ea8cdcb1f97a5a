import { type JsonValue } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { codeFromHttpStatus, errorFromJson, trailerDemux } from "@connectrpc/connect/protocol-connect";
import { type Reason } from "../../core/reason.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { isWorkerd } from "../workerd.ts";
import type { ClientOptions } from "./options.ts";

/** Makes a proxy's HTTP 413 look like Weir's own size error, so that a publisher shrinks its batches for both. */
const MESSAGE_TOO_LARGE = {
  desc: ErrorInfoSchema,
  value: { domain: "weir", reason: "MESSAGE_TOO_LARGE" satisfies Reason },
};

/** A `fetch` that follows no redirect, and throws a ConnectError for any response but a successful Connect response. */
export async function fetchOrThrow(
  url: string,
  init: RequestInit,
  fetch: ClientOptions["fetch"] = globalThis.fetch,
): Promise<Response> {
  // workerd lacks "error". Elsewhere, "manual" would make fetch copy each request.
  const response = await fetch(url, { ...init, redirect: isWorkerd() ? "manual" : "error" });
  const expectedType = new Headers(init.headers).get("content-type");
  const type = response.headers.get("content-type")?.toLowerCase();
  if (response.status === 200 && type === expectedType) return response;

  const error = await errorOfResponse(response);
  if (response.status === 413 && error.findDetails(ErrorInfoSchema).length === 0)
    error.details.push(MESSAGE_TOO_LARGE);
  throw error;
}

/** Returns the Connect error in the body or, if there is none, an error based on the HTTP status. */
async function errorOfResponse(response: Response): Promise<ConnectError> {
  const { status, headers } = response;
  const type = headers.get("content-type") ?? "no content type";
  const code = status === 413 ? Code.ResourceExhausted : codeFromHttpStatus(status);
  const metadata = new Headers(trailerDemux(headers).flatMap((part) => [...part]));
  if (status !== 200 && /^application\/json\b/i.test(type)) {
    try {
      const json = (await response.json()) as Record<string, JsonValue>;
      if ("code" in json || "message" in json)
        return errorFromJson(json, metadata, new ConnectError("", code));
    } catch {
      // The body is not a Connect error.
    }
  }
  const message = `Unexpected response: HTTP ${status} (${type}). Check baseUrl and any proxy in front of Weir.`;
  return new ConnectError(message, code, metadata);
}
