import { type DescMessage, type MessageShape, toJson } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { errorToJson } from "@connectrpc/connect/protocol-connect";
import { EventResultSchema, ValidateEventResponseSchema } from "#gen/weir/v1/ingest_pb.ts";
import { type Admission, type Admitted, type Submission } from "./admit.ts";
import { throwIfInvalid, DETAIL_TYPES, type Failure, toHttpResponse, toConnectError } from "../rpc/errors.ts";
import { type Arrival, decodeBatch, decodeEvent, isBatch } from "./event-formats.ts";
import { type BatchLimits, batchSizeViolations, toEventResult } from "./event-results.ts";
import { type HttpResponse } from "../http/exchange.ts";
import { jsonResponse } from "../http/response.ts";
import { type HttpCall } from "../http/http-routes.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";
import { type Validate } from "./validate.ts";
import { rejectPreviewInQuery } from "../rpc/preview-in-url.ts";
import { requireOwnKeys, withHeaderKey } from "./idempotency-header.ts";
import { publisherOf } from "./publisher.ts";
import { receiptJson } from "./receipt-json.ts";
import { batchDoc, handshakeDoc, publishDoc, validateDoc } from "./route-docs.ts";
import { traceOfRequest } from "./trace-contexts.ts";

/** Options of {@link createEventRoutes}. */
export interface EventRoutesOptions {
  readonly admission: Admission;
  readonly validate: Validate;
  readonly limits: BatchLimits;
  /** The body size limit. It is above the event and batch limits, because JSON is larger than protobuf. */
  readonly maxBodyBytes: number;
}

/**
 * The CloudEvents HTTP binding, with the same checks and responses as IngestService, in Connect's JSON. `POST
 * /v1/events` accepts an event or a batch, `/v1/events:batchCreate` accepts only a batch, and `/v1/events:validate`
 * checks one event. `OPTIONS /v1/events` is the webhook handshake.
 *
 * A batch gets 200 if all its events were accepted and 207 if some were. If none were, it gets an error status, so that
 * a sender who checks only the status does not assume success: 503 if a retry can help, otherwise that of the primary
 * failure. The error body also contains the results.
 */
export function createEventRoutes({
  admission,
  validate,
  limits,
  maxBodyBytes,
}: EventRoutesOptions): readonly DocumentedRoute[] {
  const shared = { method: "POST", scope: "events.write", narrowScope: true, maxBodyBytes } as const;
  async function admitBatch(call: HttpCall): Promise<HttpResponse> {
    rejectPreview(call);
    throwIfInvalid(batchSizeViolations({ bytes: call.body.byteLength }, limits, ""));
    const arrivals = decodeBatch(call, limits.batchEvents);
    throwIfInvalid(batchSizeViolations({ events: arrivals.length }, limits, ""));
    const events = arrivals.map(({ decoded }) => decoded);
    requireOwnKeys(events, call.headers);
    return batchResponse(await admission.admitAll(arrivals.map(submissionsOf(call)), call.signal));
  }
  return [
    {
      ...shared,
      path: "/v1/events",
      doc: publishDoc,
      async handle(call) {
        if (isBatch(call)) return admitBatch(call);
        rejectPreview(call);
        const arrival = withHeaderKey(decodeEvent(call), call.headers);
        const admitted = await admission.admit(submissionsOf(call)(arrival), call.signal);
        if (!admitted.ok) throw toConnectError(admitted.failure);
        return jsonResponse(200, { receipt: receiptJson(admitted.acceptance) });
      },
    },
    { method: "OPTIONS", path: "/v1/events", doc: handshakeDoc, handle: handshake },
    { ...shared, path: "/v1/events:batchCreate", doc: batchDoc, handle: admitBatch },
    {
      ...shared,
      path: "/v1/events:validate",
      doc: validateDoc,
      async handle(call) {
        const arrival = withHeaderKey(decodeEvent(call), call.headers);
        const validation = await validate(submissionsOf(call)(arrival), call.signal);
        // Protobuf JSON omits false, but here it is the result.
        const { valid } = validation;
        return jsonResponse(200, { valid, ...toMessageJson(ValidateEventResponseSchema, validation) });
      },
    },
  ];
}

function rejectPreview({ rawQuery }: HttpCall): void {
  if (rawQuery !== "")
    rejectPreviewInQuery(
      `?${rawQuery}`,
      "The request",
      "For a preview, post the event to /v1/events:validate.",
    );
}

/**
 * Consents to deliveries from any origin (CloudEvents webhook specification § 4). Consent is not authorisation: every
 * delivery still needs a token. WebHook-Request-Callback is never called.
 */
function handshake(call: HttpCall): HttpResponse {
  const origin = headerOf(call, "webhook-request-origin") ?? "";
  if (!/^[!-~]{1,255}$/.test(origin)) {
    const message = "The webhook handshake needs a WebHook-Request-Origin header with the sender's DNS name.";
    throw toConnectError({ code: Code.InvalidArgument, reason: "INVALID_REQUEST", message });
  }
  const headers = { allow: "POST, OPTIONS", "webhook-allowed-origin": origin, "webhook-allowed-rate": "*" };
  return { status: 200, headers, body: "" };
}

/** Returns a function that adds the sender to the request's events. */
function submissionsOf(call: HttpCall): (arrival: Arrival) => Submission {
  const trace = traceOfRequest((name) => headerOf(call, name));
  const publisher = publisherOf(call.caller);
  return ({ decoded, path }) => ({ decoded, path, publisher, trace, protocol: "http" });
}

/** Joins repeated headers, as HTTP allows for list-valued ones. */
function headerOf({ headers }: HttpCall, name: string): string | undefined {
  const values = headers.filter(([each]) => each === name).map(([, value]) => value);
  return values.length === 0 ? undefined : values.join(",");
}

function batchResponse(admitted: readonly Admitted[]): HttpResponse {
  const failures = admitted.filter((each) => !each.ok).map(({ failure }) => failure);
  const primary = primaryFailure(failures);
  const body = {
    results: admitted.map((each) =>
      each.ok
        ? { receipt: receiptJson(each.acceptance) }
        : toMessageJson(EventResultSchema, toEventResult(each)),
    ),
  };
  if (primary === undefined) return jsonResponse(200, body);
  // The violations belong to one event and appear in its result.
  const { violations: _, ...failure } = primary;
  const message = `No event was acknowledged. See results for each reason. One of them: ${failure.message}`;
  const error = toConnectError({ ...failure, message });
  const { status, headers } = toHttpResponse(error);
  if (failures.length === admitted.length) {
    return { ...jsonResponse(status, { ...errorToJson(error, undefined), ...body }), headers };
  }
  return { ...jsonResponse(207, body), headers };
}

/** The failure that represents the batch: a retryable one if there is any, and TOO_LARGE only if there is no other. */
function primaryFailure(failures: readonly Failure[]): Failure | undefined {
  return (
    failures.find(({ retryAfterMs }) => retryAfterMs !== undefined) ??
    failures.find(({ reason }) => reason !== "TOO_LARGE") ??
    failures[0]
  );
}

function toMessageJson<D extends DescMessage>(schema: D, message: MessageShape<D>): object {
  return toJson(schema, message, { registry: DETAIL_TYPES }) as object;
}
