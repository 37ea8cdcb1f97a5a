import { Code } from "@connectrpc/connect";
import { requestPath } from "#core/cloudevents/event-message.ts";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { decodeHttp, type HttpEvents } from "#core/cloudevents/http.ts";
import { httpContentMode } from "#core/cloudevents/http-binary.ts";
import { failureOf, toConnectError } from "../rpc/errors.ts";
import { type HttpCall } from "../http/http-routes.ts";

/** An event from an HTTP request. */
export interface Arrival {
  readonly decoded: Decoded;
  /** Maps a violation's field to its path: a header, a JSON member, or a protobuf field. */
  readonly path: (field: string) => string;
}

/** Whether the request's content type is a CloudEvents batch. */
export function isBatch({ headers }: HttpCall): boolean {
  return httpContentMode(headers).mode === "batch";
}

/**
 * Decodes the event of a request, in any content mode.
 *
 * @throws ConnectError UNSUPPORTED_MEDIA_TYPE or UNKNOWN_MODE if the request is not a single event in a supported
 * format; MALFORMED if it has several content types.
 */
export function decodeEvent(call: HttpCall): Arrival {
  const events = isBatch(call) ? undefined : decodeRequest(call, 1);
  if (events === undefined || events.mode === "batch") {
    throw unsupported(
      "Send batches to /v1/events:batchCreate. This path accepts one event, as application/cloudevents+json, as application/cloudevents+protobuf, or in binary mode.",
    );
  }
  return { decoded: events.event, path: pathOf(events) };
}

/**
 * Decodes each event of a batch separately, so that an invalid one does not affect the others.
 *
 * @throws ConnectError UNSUPPORTED_MEDIA_TYPE if the request is not a batch; MALFORMED if it cannot be split into
 * events; TOO_LARGE, before decoding any, if it has more than `maxEvents`.
 */
export function decodeBatch(call: HttpCall, maxEvents: number): readonly Arrival[] {
  const events = isBatch(call) ? decodeRequest(call, maxEvents) : undefined;
  if (events?.mode !== "batch") {
    throw unsupported(
      "The request is not a CloudEvents batch. Send it as application/cloudevents-batch+json or application/cloudevents-batch+protobuf, or send single events to /v1/events.",
    );
  }
  const path = pathOf(events);
  return events.events.map((decoded) => ({ decoded, path }));
}

function decodeRequest(call: HttpCall, maxEvents: number): HttpEvents {
  const decoded = decodeHttp(call.headers, call.body, { maxEvents });
  if (!decoded.ok) throw toConnectError(failureOf(decoded.violations));
  return decoded.value;
}

function unsupported(message: string): Error {
  return toConnectError({ code: Code.InvalidArgument, reason: "UNSUPPORTED_MEDIA_TYPE", message });
}

function pathOf(events: HttpEvents): Arrival["path"] {
  if (events.mode === "binary") return headerPath;
  // In JSON, members have the names of the attributes.
  return events.format === "json" ? (field) => field : messagePath;
}

/** The path of a field when the body is the protobuf event itself. */
function messagePath(field: string): string {
  return field === "" ? "" : requestPath(field).replace(/^event\./, "");
}

/** The header that carries an attribute in binary mode (HTTP binding § 3.1). */
function headerPath(field: string): string {
  if (field === "") return field;
  return field === "datacontenttype" ? "content-type" : `ce-${field}`;
}
